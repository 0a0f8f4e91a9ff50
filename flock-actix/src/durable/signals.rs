//! Flock's own messages to a durable bird.

pub(crate) mod announced;
pub(crate) mod deletions;
pub(crate) mod remedies;
pub(crate) mod rewrite;
pub(crate) mod wake;
