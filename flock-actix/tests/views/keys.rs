//! The bytes of random keys sort as `Ord` sorts the keys. `SEED` repeats a run.

use std::cmp::Reverse;
use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flock_actix::views::ViewKey;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, ViewKey)]
enum Priority {
    Normal = 5,
    High,
    Low = -300,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, ViewKey)]
#[repr(u8)]
enum Payment<T> {
    Open = 9,
    Card { number: T, name: String } = 1,
    Cash(i16),
}

struct Random {
    seed: u64,
    draws: u64,
}

impl Random {
    fn new() -> Self {
        let fresh = UNIX_EPOCH.elapsed().unwrap().as_micros() as u64;
        Self { seed: std::env::var("SEED").map_or(fresh, |text| text.parse().unwrap()), draws: 0 }
    }

    fn bits(&mut self) -> u128 {
        self.draws += 1;
        xxhash_rust::xxh3::xxh3_128_with_seed(&self.draws.to_le_bytes(), self.seed)
    }

    fn pick<T, const N: usize>(&mut self, items: [T; N]) -> T {
        items.into_iter().nth(self.bits() as usize % N).unwrap()
    }

    /// Of any length, and often beside a power of two.
    fn number(&mut self) -> i128 {
        let (shift, any) = (self.bits() % 128, self.bits().cast_signed());
        self.pick([any >> shift, 1 << shift, -1 << shift, 0]).wrapping_add(self.pick([-1, 0, 1]))
    }

    fn text(&mut self) -> String {
        (0..self.bits() % 4)
            .map(|_| self.pick(['\0', '\u{1}', 'a', 'B', '\u{7f}', 'é', '\u{ffff}', char::MAX]))
            .collect()
    }

    /// Nanoseconds within 3,000 years of 1970.
    fn nanos(&mut self) -> i128 {
        self.number() % 10i128.pow(20)
    }

    fn check<K: ViewKey + Debug>(&mut self, draw: impl Fn(&mut Self) -> K) {
        let mut keys: Vec<_> = (0..2000).map(|_| draw(self)).collect();
        keys.sort();
        for (low, high) in keys.iter().zip(&keys[1..]) {
            let (a, b) = (bytes(low), bytes(high));
            let is_right = a.cmp(&b) == low.cmp(high) && (a == b || !b.starts_with(&a));
            assert!(is_right, "SEED={}: {low:?} is {a:x?}, and {high:?} is {b:x?}", self.seed);
        }
    }
}

fn bytes(key: &impl ViewKey) -> Vec<u8> {
    let mut bytes = Vec::new();
    key.write_key(&mut bytes);
    bytes
}

fn instant(nanos: i128) -> SystemTime {
    let span = Duration::from_nanos_u128(nanos.unsigned_abs());
    if nanos < 0 { UNIX_EPOCH - span } else { UNIX_EPOCH + span }
}

#[test]
fn numbers_texts_and_uuids_sort_as_in_rust() {
    let mut random = Random::new();
    macro_rules! check {
        ($($type:ty)*) => { $(random.check(|random| random.number() as $type);)* };
    }
    check!(i8 i16 i32 i64 isize u8 u16 u32 u64 u128 usize);
    random.check(Random::number);
    random.check(Random::text);
    random.check(|random| random.text().pop());
    random.check(|random| uuid::Uuid::from_u128(random.number().cast_unsigned()));
}

#[test]
fn times_sort_as_in_rust() {
    let mut random = Random::new();
    random.check(|random| instant(random.nanos()));
    random.check(|random| Duration::new(random.number() as u64, random.pick([0, 1, 999_999_999])));
    let chrono = |random: &mut Random| {
        let seconds = random.number() as i64 % 1_000_000_000 * 60 + random.pick([59, 60]);
        let leap = chrono::DateTime::from_timestamp(seconds, random.pick([0, 5, 1_500_000_000]));
        leap.unwrap_or_default()
            .with_timezone(&chrono::FixedOffset::east_opt(random.pick([-7200, 0, 3600])).unwrap())
    };
    random.check(chrono);
    random.check(|random| chrono(random).date_naive());
    let jiff = |random: &mut Random| {
        jiff::Timestamp::from_nanosecond(random.nanos())
            .unwrap()
            .in_tz(random.pick(["UTC", "Asia/Tokyo"]))
            .unwrap()
    };
    random.check(jiff);
    random.check(|random| jiff(random).date());
    let time = |random: &mut Random| {
        let offset = time::UtcOffset::from_whole_seconds(random.pick([-7200, 0, 3600])).unwrap();
        time::OffsetDateTime::from_unix_timestamp_nanos(random.nanos()).unwrap().to_offset(offset)
    };
    random.check(time);
    random.check(|random| time(random).to_utc());
    random.check(|random| time(random).date());
}

#[test]
fn composed_keys_sort_as_in_rust() {
    let mut random = Random::new();
    let payment = |random: &mut Random| {
        let (card, cash) = (
            Payment::Card { number: random.number() as i8, name: random.text() },
            Payment::Cash(random.number() as i16),
        );
        random.pick([Payment::Open, card, cash])
    };
    random.check(|random| {
        (random.pick([Priority::Low, Priority::Normal, Priority::High]), payment(random))
    });
    random.check(|random| {
        (
            Reverse(random.text()),
            random.pick([None, Some(None), Some(Some(true)), Some(Some(false))]),
            random.number(),
        )
    });
    random.check(|random| {
        (
            (0..random.bits() % 3).map(|_| random.text()).collect::<Vec<_>>(),
            [random.text(), random.text()],
        )
    });
}

/// Stored views have these bytes.
#[test]
fn the_bytes_of_keys_stay_the_same() {
    let key =
        (0u8, -256i64, Some("a".to_owned()), Reverse(true), vec![Priority::High], instant(258));
    assert_eq!(
        bytes(&key),
        [0x80, 0x7d, 0xfe, 0xff, 1, b'b', 0, 0x7e, 0xfe, 1, 0x81, 6, 0, 0x82, 1, 2]
    );
}
