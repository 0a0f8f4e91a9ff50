//! The DDL that a store lacks, as a script for its administrator. Not part of the public API.
#![cfg_attr(not(feature = "postgres"), expect(dead_code, reason = "only PostgreSQL has scripts"))]

use std::fmt;

use crate::store::views::Declaration;

/// Which DDL a script should cover.
#[derive(Debug)]
pub enum Wanted {
    /// The migrations for every feature, and nothing that belongs to one flock.
    AllMigrations,
    /// All that the nests of one program would create.
    Program {
        /// The flock's name.
        flock: String,
        /// The views that its nests maintain.
        views: Vec<Declaration>,
        /// Whether a species has an inbox method.
        has_inbox: bool,
    },
}

/// Transactions of DDL. Displaying it gives SQL.
#[derive(Debug)]
pub struct Script {
    location: String,
    titles: Vec<String>,
    sql: String,
}

impl Wanted {
    pub(super) fn needs_views(&self) -> bool {
        !matches!(self, Self::Program { views, .. } if views.is_empty())
    }

    pub(super) const fn needs_inbox(&self) -> bool {
        !matches!(self, Self::Program { has_inbox: false, .. })
    }
}

impl Script {
    /// `location` must have no line break, because it goes into an SQL comment. The same holds for titles and the
    /// names of views.
    pub(super) const fn new(location: String) -> Self {
        Self { location, titles: Vec::new(), sql: String::new() }
    }

    pub(super) fn add(&mut self, title: &str, sql: &str) {
        self.sql += &format!("\n-- Pending: {title}\nBEGIN;\n{}\nCOMMIT;\n", sql.trim_end());
        self.titles.push(title.into());
    }

    /// Adds statements that can't be part of a transaction.
    pub(super) fn add_bare(&mut self, title: &str, statements: &[String]) {
        self.sql += &format!("\n-- Pending: {title}\n{};\n", statements.join(";\n"));
        self.titles.push(title.into());
    }

    pub(super) fn defer(&mut self, view: &str) {
        self.sql += &format!(
            "\n-- Later: the view {view:?} changes. Print this again when a nest of this build asks for it in its health.\n"
        );
    }

    /// What each step creates.
    pub fn titles(&self) -> &[String] {
        &self.titles
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { location, titles, sql } = self;
        writeln!(f, "-- Flock {} has looked at {location}.", env!("CARGO_PKG_VERSION"))?;
        if titles.is_empty() {
            writeln!(f, "-- Nothing is pending.")?;
        } else {
            writeln!(f, "-- Apply this as the tables' owner, with `psql -v ON_ERROR_STOP=1`.")?;
        }
        f.write_str(sql)
    }
}
