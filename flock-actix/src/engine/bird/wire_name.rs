//! Computes and checks wire names while the user's crate compiles.
//!
//! Wire names don't come from `std::any::type_name`, because its text may differ between compiler
//! versions.

use actix::{Actor, Context};

use crate::engine::bird::MessageHandler;

/// Returns the last segment of a type's path as `stringify!` writes it, for example `Add` for
/// `a::b::Add`. Generic arguments belong to the last segment.
pub const fn last_segment(path: &'static str) -> &'static str {
    let bytes = path.as_bytes();
    let mut from = 0;
    let mut at = 0;
    while at < bytes.len() && bytes[at] != b'<' {
        if bytes[at] == b':' || bytes[at] == b' ' {
            from = at + 1;
        }
        at += 1;
    }
    path.split_at(from).1
}

/// True if each message has a different id. An id is the hash of the message's wire name, so two
/// messages with the same wire name have the same id.
pub const fn all_distinct<B: Actor<Context = Context<B>>>(handlers: &[MessageHandler<B>]) -> bool {
    let mut i = 0;
    while i < handlers.len() {
        let mut j = i + 1;
        while j < handlers.len() {
            if handlers[i].id().0 == handlers[j].id().0 {
                return false;
            }
            j += 1;
        }
        i += 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use crate::engine::bird::wire_name::last_segment;

    #[test]
    fn the_default_wire_name_is_the_last_segment_of_the_path() {
        assert_eq!(last_segment("Add"), "Add");
        assert_eq!(last_segment("crate :: birds :: Add"), "Add");
        assert_eq!(last_segment("birds::Batch<other::Add>"), "Batch<other::Add>");
    }
}
