//! Tests that read the files of the repository. They start no nest.

mod dependencies;
mod docs;
mod layout;
mod reserved_names;
