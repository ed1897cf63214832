//! What is wrong with a rule file.

use std::fmt;

/// One fault of a rule file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleError {
    /// As given to the parser. It may be empty.
    pub file: String,
    /// From 1.
    pub line: Option<u64>,
    pub group: Option<String>,
    pub rule: Option<String>,
    pub message: String,
}

/// The faults of a file, in the order of their lines. There is at least one, and each prints on its own line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleErrors(pub Vec<RuleError>);

impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.file.is_empty() {
            write!(f, "{}: ", self.file)?;
        }
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        for (what, name) in [("group", &self.group), ("rule", &self.rule)] {
            if let Some(name) = name {
                write!(f, "{what} {name:?}: ")?;
            }
        }
        f.write_str(&self.message)
    }
}

impl fmt::Display for RuleErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(RuleError::to_string).collect::<Vec<_>>().join("\n"))
    }
}

impl std::error::Error for RuleError {}

impl std::error::Error for RuleErrors {}
