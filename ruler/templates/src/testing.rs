//! The entry point for fuzzing.

use sextant_alert::{Alert, Notification};

use crate::{Data, Format, Templates};

const FORMATS: [Format; 8] = [
    Format::Text,
    Format::Html,
    Format::Slack,
    Format::Discord,
    Format::Teams,
    Format::TelegramHtml,
    Format::TelegramMarkdown,
    Format::TelegramMarkdownV2,
];

/// Renders the bytes before the first zero as a template in every format, with the rest as the annotation `a`.
///
/// # Panics
///
/// Panics if the annotation adds a mention to Slack or Discord, or a tag to HTML.
pub fn fuzz_notification_template(bytes: &[u8]) {
    let input = String::from_utf8_lossy(bytes);
    let (template, value) = input.split_once('\0').unwrap_or((&input, ""));
    let alert = Alert { annotations: [("a".to_owned(), value.to_owned())].into(), ..Alert::default() };
    let notification = Notification { alerts: vec![alert], ..Notification::default() };
    let (templates, data) = (Templates::default(), Data::new(&notification));
    let renderer = templates.renderer(&data);
    // These let the author write what the checks look for.
    let is_plain = !template.contains("safeHtml") && !template.contains('\\');
    for format in FORMATS {
        let Ok(text) = renderer.render(template, format) else { continue };
        let (mark, harmful) = match format {
            Format::Slack => ('!', "<!"),
            Format::Discord => ('@', "@everyone"),
            Format::Html | Format::TelegramHtml => ('<', "<"),
            _ => continue,
        };
        assert!(
            !is_plain || template.contains(mark) || template.contains("email") || !text.contains(harmful),
            "{format:?}: {text}"
        );
    }
}
