//! The keys of other crates, each behind the feature of its crate's name.

super::keys! {
    #[cfg(feature = "uuid")]
    uuid::Uuid = "uuid": Uuid, |it| it.as_u128(), Cell::Text(it.to_string().into());

    // In two parts, because a leap second has more than 10⁹ nanoseconds.
    #[cfg(feature = "chrono")]
    chrono::DateTime<chrono::Utc> = "chrono time": Time,
        |it| (it.timestamp(), it.timestamp_subsec_nanos()), Cell::time(i128::from(it.timestamp_micros()) * 1000);
    #[cfg(feature = "chrono")]
    chrono::DateTime<chrono::FixedOffset> = "chrono time": Time,
        |it| it.to_utc(), Cell::time(i128::from(it.timestamp_micros()) * 1000);
    #[cfg(feature = "chrono")]
    chrono::NaiveDate = "chrono date": Date, |it| it.to_epoch_days(), Cell::date(it.to_epoch_days().into());

    #[cfg(feature = "jiff")]
    jiff::Timestamp = "jiff time": Time, |it| it.as_nanosecond(), Cell::time(it.as_nanosecond());
    #[cfg(feature = "jiff")]
    jiff::ZonedDateTime = "jiff zoned": Time, |it| it.timestamp(), Cell::time(it.timestamp().as_nanosecond());
    #[cfg(feature = "jiff")]
    jiff::civil::Date = "jiff date": Date,
        |it| (it.year(), it.day_of_year()), Cell::date(it.duration_since(jiff::civil::date(1970, 1, 1)).as_hours() / 24);

    #[cfg(feature = "time")]
    time::OffsetDateTime = "time offset": Time, |it| it.unix_timestamp_nanos(), Cell::time(it.unix_timestamp_nanos());
    #[cfg(feature = "time")]
    time::UtcDateTime = "time utc": Time, |it| it.unix_timestamp_nanos(), Cell::time(it.unix_timestamp_nanos());
    #[cfg(feature = "time")]
    time::Date = "time date": Date,
        |it| it.to_julian_day(), Cell::date((*it - time::UtcDateTime::UNIX_EPOCH.date()).whole_days());
}
