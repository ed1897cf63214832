//! The names that a label filter uses to search a whole line. They extend Loki's language.

/// `| __any__="17"` keeps the lines in which any label or metadata has this value.
pub const ANY_LABEL: &str = "__any__";
/// `| __term__="order=17"` keeps the lines that have this text, value or field.
pub const TERM_LABEL: &str = "__term__";
/// A filter on one of these does not read the label of that name.
pub const SEARCH_LABELS: &[&str] = &[ANY_LABEL, TERM_LABEL];
