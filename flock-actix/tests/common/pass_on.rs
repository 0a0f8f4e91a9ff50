//! Macros for a store that wraps another.

/// Implements these methods by those of the first field.
macro_rules! pass_on {
    ($(fn $method:ident$(<$life:lifetime>)?($($name:ident: $kind:ty),*) -> $result:ty;)*) => {$(
        fn $method$(<$life>)?(&$($life)? self, $($name: $kind),*) -> $result {
            self.0.$method($($name),*)
        }
    )*};
}

macro_rules! pass_on_the_required {
    () => {
        pass_on! {
            fn open() -> StoreFuture<'_, ()>;
            fn load<'a>(flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>>;
            fn commit<'a>(flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>>;
            fn entries<'a>(flock: &'a str, name: &'a BirdName, after: &'a [u8], limit: usize)
                -> StoreFuture<'a, Vec<(Bytes, Bytes)>>;
            fn receipts<'a>(flock: &'a str, wanted: &'a [(BirdName, Bytes)]) -> StoreFuture<'a, Vec<Option<Bytes>>>;
            fn due<'a>(flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>>;
            fn list<'a>(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize)
                -> StoreFuture<'a, Vec<ListedBird>>;
            fn announce<'a>(flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()>;
            fn withdraw<'a>(flock: &'a str, id: u64) -> StoreFuture<'a, ()>;
            fn nests<'a>(flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>>;
            fn expire<'a>(flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()>;
        }
    };
}
