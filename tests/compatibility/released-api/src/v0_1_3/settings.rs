//! The new fields of `Settings`, their `FLOCK_*` variables, and their names in a configuration file.

use std::time::Duration;

use crate::v0_1_2::settings::read;

#[test]
fn each_released_variable_sets_its_field() {
    for settings in read("keep_copies_for", "3 days") {
        assert_eq!(settings.keep_copies_for, Some(Duration::from_hours(72)));
    }
    for settings in read("allow_renames", "till,order") {
        assert_eq!(settings.allow_renames, Some(vec!["till".to_owned(), "order".to_owned()]));
    }
    for settings in read("memory_bytes", "64 MiB") {
        assert_eq!(settings.memory_bytes, Some(64_usize << 20));
    }
}
