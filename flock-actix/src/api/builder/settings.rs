//! Takes [`Settings`] from outside the program, and hands each to the part of the nest that uses it.

use std::time::Duration;

use flock_proto::Policy;

use crate::api::builder::Builder;
use crate::api::settings::unused::UnusedVariable;
use crate::api::settings::{MAX_DELIVERY_DAYS, MAX_KEY_DAYS, MAX_SNAPSHOT_BYTES, Settings};
use crate::base::error::StartError;
use crate::cluster::memory::MAX_BUDGET;
use crate::cluster::memory::messages::MessageBudget;

/// The upper limit of [`Builder::drain_timeout`], so that adding it to the current time can't
/// overflow.
const MAX_DRAIN_DAYS: u64 = 365;

/// The losing side of a partition must stop its birds before the winning side hatches them. The
/// losing side may be this much slower to notice the partition.
const NOTICED_WITHIN: Duration = Duration::from_secs(8);

/// The lower limit of [`Builder::shed_after`]. Even on a healthy nest, a change that no caller waits for takes
/// nearly half of this time to commit.
const MIN_SHED_AFTER: Duration = Duration::from_millis(50);

/// # Settings from the deployment
impl Builder {
    /// Applies every field of `settings` that is set. Each replaces the earlier value, even a list. So call this after
    /// the methods that set your program's defaults:
    ///
    /// ```no_run
    /// # use flock_actix::Flock; use flock_actix::nests::Settings;
    /// # async fn start() -> anyhow::Result<()> {
    /// let nest = Flock::builder("shop").bind("127.0.0.1:7101"); // unless FLOCK_BIND is set
    /// let flock = nest.settings(Settings::from_env()?).join().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// If a program never calls this, [`join`](Self::join) fails while an environment variable that protects its data
    /// is set, such as that for the store, the cluster key or the policy. To ignore the variables on purpose, pass
    /// `Settings::default()`.
    pub fn settings(mut self, settings: Settings) -> Self {
        self.has_taken_settings = true;
        self.chosen.overlay(settings);
        self
    }

    /// Sets the version of your application, such as `env!("CARGO_PKG_VERSION")` or a commit. The dashboard and the
    /// metric `flock_app_info` show its first 255 characters, so that you can follow a rolling deploy.
    pub fn app_version(mut self, version: impl Into<String>) -> Self {
        self.chosen.app_version = Some(version.into());
        self
    }

    /// Refuses a nest that would overlook an essential variable, and warns of the others that it doesn't use.
    pub(super) fn check_variables(&self, networked: bool) -> Result<(), StartError> {
        // A test should ignore the variables of a developer's shell.
        if self.is_in_test() {
            return Ok(());
        }
        for UnusedVariable { name, is_essential } in self.chosen.unused_variables() {
            if is_essential && networked && !self.has_taken_settings {
                return Err(StartError::UnusedVariable(name));
            }
            tracing::warn!(
                "{name} is set, but this nest doesn't use its value. Call \
                 `.settings(Settings::from_env()?)` after the builder's other methods, or remove \
                 the variable"
            );
        }
        Ok(())
    }

    /// Refuses a nest that could found a flock and take itself for its majority. A test decides itself which of its
    /// nests meet.
    pub(super) fn check_policy(&self) -> Result<(), StartError> {
        let Settings { policy, expect, join_only, .. } = self.chosen;
        let lacks_size = policy == Some(Policy::Majority) && matches!(expect, None | Some(0));
        if lacks_size && join_only != Some(true) && !self.is_in_test() {
            return Err(StartError::MajorityWithoutSize);
        }
        Ok(())
    }

    fn is_in_test(&self) -> bool {
        self.settings.system_clock.is_of_test_flock() || self.host.is_in_simulator()
    }

    /// Gives the core and the data plane the chosen values, and fills in their defaults for the
    /// others. Afterwards `self.chosen` describes the nest.
    pub(super) fn apply_settings(&mut self) {
        let (chosen, core, plane) = (&mut self.chosen, &mut self.config, &mut self.settings);
        core.resolve_for = chosen.form_after.unwrap_or(core.resolve_for);
        core.waits_for_seeds = chosen.form_after.is_none();
        core.founds = !*chosen.join_only.get_or_insert(false);
        core.moves_at_once = chosen.moves_at_once.unwrap_or(core.moves_at_once);
        core.moves_per_second = chosen.moves_per_second;
        chosen.snapshot_bytes = chosen.snapshot_bytes.map(|bytes| bytes.min(MAX_SNAPSHOT_BYTES));
        chosen.memory_bytes =
            chosen.memory_bytes.map(|bytes| (bytes as u64).min(MAX_BUDGET) as usize);
        limit(&mut chosen.drain_timeout, MAX_DRAIN_DAYS);
        limit(&mut chosen.keep_keys_for, MAX_KEY_DAYS);
        limit(&mut chosen.keep_copies_for, MAX_KEY_DAYS);
        limit(&mut chosen.deliver_within, MAX_DELIVERY_DAYS);
        chosen.shed_after =
            chosen.shed_after.filter(|wait| !wait.is_zero()).map(|wait| wait.max(MIN_SHED_AFTER));
        plane.shed_after = chosen.shed_after;
        chosen.insecure.get_or_insert(false);
        plane.allow_renames = chosen.allow_renames.clone().unwrap_or_default();
        plane.app_version =
            chosen.app_version.as_ref().map(|version| version.chars().take(255).collect());

        apply_or_default(&mut chosen.form_after, &mut core.form_after);
        apply_or_default(&mut chosen.wait_for_name, &mut core.wait_for_name);
        apply_or_default(&mut chosen.rebalancing, &mut core.rebalancing);
        apply_or_default(&mut chosen.cool_down, &mut core.cool_down);
        apply_or_default(&mut chosen.policy, &mut core.policy);
        apply_or_default(&mut chosen.expect, &mut core.expected_nests);
        apply_or_default(&mut chosen.stable_after, &mut core.stable_after);
        apply_or_default(&mut chosen.clock_skew, &mut core.clock_skew);
        apply_or_default(&mut chosen.standby_bytes, &mut core.standby_bytes);
        apply_or_default(&mut chosen.leave_timeout, &mut core.leave_for);
        apply_or_default(&mut chosen.leave_timeout, &mut plane.leave_timeout);
        apply_or_default(&mut chosen.drain_timeout, &mut plane.drain_timeout);
        apply_or_default(&mut chosen.ready_when_alone, &mut plane.ready_when_alone);
        apply_or_default(&mut chosen.stuck_after, &mut plane.stuck_after);
        apply_or_default(&mut chosen.restarts, &mut plane.restarts);
        apply_or_default(&mut chosen.restart_window, &mut plane.restart_window);
        plane.default_budget.take_if(|_| chosen.memory_bytes.is_some());
        apply_or_default(&mut chosen.memory_bytes, &mut plane.memory_bytes);
        apply_or_default(&mut chosen.snapshot_bytes, &mut plane.snapshot_bytes);
        plane.messages =
            MessageBudget::new(*chosen.inbox_bytes.get_or_insert(plane.messages.mailbox));
        apply_or_default(&mut chosen.keep_keys_for, &mut plane.keep_keys_for);
        apply_or_default(&mut chosen.keep_copies_for, &mut plane.keep_copies_for);
        apply_or_default(&mut chosen.deliver_within, &mut plane.deliver_within);

        core.leave_for -= plane.time_to_evict();
        core.take_over_after = core.stable_after.saturating_add(NOTICED_WITHIN);
    }
}

fn limit(time: &mut Option<Duration>, days: u64) {
    *time = time.map(|time| time.min(Duration::from_hours(24 * days)));
}

/// Overwrites `default` with `chosen` if that is set, and otherwise fills `chosen` from `default`.
fn apply_or_default<T: Copy>(chosen: &mut Option<T>, default: &mut T) {
    *default = *chosen.get_or_insert(*default);
}
