//! Splits the file of a migration into its statements, and tells what each creates.
//!
//! This reads only Flock's own files. In these, a statement ends with a line that ends with `;` outside `$$`.

#[derive(Clone, Copy, Debug)]
pub(super) struct Statement {
    /// With the comments above it.
    pub(super) sql: &'static str,
    pub(super) creates: Option<Object>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Object {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Table,
    Index,
    View,
    Function,
    Trigger { table: &'static str },
}

pub(super) fn split(mut file: &'static str) -> impl Iterator<Item = Statement> {
    std::iter::from_fn(move || {
        let (sql, rest) = file.split_at(length_of_first(file)?);
        file = rest;
        Some(Statement { sql, creates: Object::created_by(sql) })
    })
}

fn length_of_first(file: &str) -> Option<usize> {
    let mut length = 0;
    let mut quotes = 0;
    file.split_inclusive('\n').find_map(|line| {
        length += line.len();
        let code = without_comment(line);
        quotes += code.matches("$$").count();
        (quotes.is_multiple_of(2) && code.ends_with(';')).then_some(length)
    })
}

fn without_comment(line: &str) -> &str {
    line.split_once("--").map_or(line, |(code, _)| code).trim()
}

impl Object {
    fn created_by(sql: &'static str) -> Option<Self> {
        let head = sql.lines().map(without_comment).find(|line| !line.is_empty())?;
        let mut words = head.strip_prefix("CREATE ")?.split([' ', '(']);
        let kind = words.next()?;
        let name = words.next()?;
        let kind = match kind {
            "TABLE" => Kind::Table,
            "INDEX" => Kind::Index,
            "VIEW" => Kind::View,
            "FUNCTION" => Kind::Function,
            "TRIGGER" => Kind::Trigger { table: words.skip_while(|word| *word != "ON").nth(1)? },
            _ => return None,
        };
        Some(Self { kind, name })
    }

    pub(super) const fn is_trigger(self) -> bool {
        matches!(self.kind, Kind::Trigger { .. })
    }

    /// A condition in SQL.
    pub(super) fn exists(self) -> String {
        let name = self.name;
        match self.kind {
            Kind::Table | Kind::Index | Kind::View => format!("to_regclass('{name}') IS NOT NULL"),
            Kind::Function => format!("to_regproc('{name}') IS NOT NULL"),
            Kind::Trigger { table } => format!(
                "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('{table}') AND tgname = '{name}')"
            ),
        }
    }
}
