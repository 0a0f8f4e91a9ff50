//! The schedule that a method declares with `#[schedule]`.

/// Whether this build can follow a cron expression.
pub const HAS_CRON: bool = cfg!(feature = "cron");

/// What `#[schedule]` says about a method.
#[derive(Debug)]
pub struct DeclaredSchedule {
    /// The method's name, which its reminder gets, too.
    pub method: &'static str,
    /// The wire name of the method, and then its aliases.
    pub wire_names: &'static [&'static str],
    /// The cron expression.
    pub expression: &'static str,
    /// The name of its time zone.
    pub zone: &'static str,
    /// Whether the method has the argument `due`.
    pub takes_time: bool,
}
