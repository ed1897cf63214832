//! Case folding that keeps ASCII apart from other characters, because indexes fold only ASCII.

#[inline]
pub(super) fn fold(c: char) -> char {
    if c.is_ascii() {
        return c.to_ascii_lowercase();
    }
    // The detour unites the two forms of sigma.
    let mut upper = c.to_uppercase();
    let upper = if upper.len() == 1 { upper.next().unwrap_or(c) } else { c };
    upper.to_lowercase().next().filter(|lower| !lower.is_ascii()).unwrap_or(c)
}

pub(super) fn folded(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(fold).collect() }
}

/// The rest of `text` after a folded prefix.
#[inline]
pub(super) fn strip_folded<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let mut chars = text.chars();
    prefix.chars().all(|c| chars.next().map(fold) == Some(c)).then_some(chars.as_str())
}
