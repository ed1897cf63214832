//! Formats values for summaries, and matches phrases in messages.

pub const QUOTE_CHARS_MAX: usize = 300;

pub fn quote(message: &str) -> String {
    sextant_kubernetes::clip(message, QUOTE_CHARS_MAX)
}

pub fn percent(share: f64) -> String {
    let percent = share * 100.0;
    format!("{}%", if percent < 3.0 { (percent * 10.0).round() / 10.0 } else { percent.round() })
}

pub fn seconds(seconds: f64) -> String {
    if seconds < 1.0 { format!("{:.0} ms", seconds * 1e3) } else { format!("{seconds:.1} s") }
}

pub fn mebibytes(bytes: f64) -> String {
    format!("{:.0} MiB", bytes / f64::from(1 << 20))
}

pub fn number(value: f64) -> String {
    ((value * 100.0).round() / 100.0).to_string()
}

/// Whether the text contains one of the phrases, which `|` separates.
pub fn has_any(text: &str, phrases: &str) -> bool {
    phrases.split('|').any(|phrase| text.contains(phrase))
}

/// The name that follows a phrase, without its quotes.
pub fn name_after<'a>(text: &'a str, phrase: &str) -> Option<&'a str> {
    text.split_once(phrase)?.1.split([' ', ',', '"', '\'', '\\']).find(|word| !word.is_empty())
}
