//! Fits a text into one line of a notification.

const CHARS_MAX: usize = 300;

/// A long text ends with a whole word and an ellipsis.
pub(super) fn one_line(text: &str) -> String {
    let line = text.replace(char::is_control, " ");
    let Some((end, _)) = line.char_indices().nth(CHARS_MAX) else { return line };
    let end = line[..end].rfind(' ').unwrap_or(end);
    format!("{}…", line[..end].trim_end_matches([' ', '…']))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_long_text_ends_in_a_whole_word() {
        assert_eq!(super::one_line(&"écrits\n".repeat(50)), ["écrits"; 42].join(" ") + "…");
    }
}
