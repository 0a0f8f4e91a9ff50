//! Tests that read the files of the repository. They start no nest.

mod builds;
mod dependencies;
mod docs;
mod features;
mod imports;
mod layers;
mod layout;
mod reserved_names;
mod samples;
