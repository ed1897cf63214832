//! Spells the lines, bold text and links of the default message in a service's markup.

use sextant_template::notifications::Output;

use crate::{
    Format,
    chat::{self, BREAK},
};

const MAIL_START: &str = "<!DOCTYPE html>\n<html>\n<head><meta charset=\"utf-8\"></head>\n\
                          <body style=\"font:14px/1.6 sans-serif;color:#1f2328\">\n";
const MAIL_END: &str = "\n</body>\n</html>\n";

/// The markup of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// That of a template's format. With [`Format::Html`], a body is a whole mail.
    Format(Format),
    /// That of [`Renderer::markdown`](crate::Renderer::markdown).
    Markdown,
    /// Jira's wiki markup.
    Jira,
}

impl From<Format> for Syntax {
    fn from(format: Format) -> Self {
        Self::Format(format)
    }
}

impl Syntax {
    /// The format that escapes and cuts such a field.
    pub fn format(self) -> Format {
        match self {
            Self::Format(format) => format,
            Self::Markdown => Format::Teams,
            Self::Jira => Format::Text,
        }
    }

    /// What starts and ends bold text.
    fn bold(self) -> [&'static str; 2] {
        match self.format() {
            _ if self == Self::Jira => ["*", "*"],
            Format::Text => ["", ""],
            Format::Html | Format::TelegramHtml => ["<b>", "</b>"],
            Format::Slack | Format::TelegramMarkdown | Format::TelegramMarkdownV2 => ["*", "*"],
            Format::Discord | Format::Teams => ["**", "**"],
        }
    }

    /// What separates lines, and what separates paragraphs.
    fn breaks(self) -> [&'static str; 2] {
        match self {
            Self::Format(Format::Html) => ["<br>\n", "<br>\n<br>\n"],
            // Teams ignores a single line end outside a list.
            Self::Format(Format::Teams) => ["\n\n", "\n\n"],
            Self::Markdown => ["  \n", "\n\n"],
            _ => ["\n", "\n\n"],
        }
    }
}

pub(super) struct Writer {
    syntax: Syntax,
    output: Output,
    /// What precedes the next line.
    separator: &'static str,
}

impl Writer {
    pub fn new(syntax: Syntax) -> Self {
        Self { syntax, output: Output::default(), separator: "" }
    }

    pub fn finish(self) -> String {
        let text = chat::escape(self.output, self.syntax.format(), self.syntax == Syntax::Markdown);
        if self.syntax == Syntax::Format(Format::Html) {
            [MAIL_START, &text, MAIL_END].concat()
        } else {
            text
        }
    }

    /// Continues the line. Each run of spaces and control characters becomes one space.
    pub fn text(&mut self, text: &str) {
        let mut line = String::with_capacity(text.len());
        for c in text.chars() {
            if !c.is_whitespace() && !c.is_control() {
                line.push(c);
            } else if !line.ends_with(' ') {
                line.push(' ');
            }
        }
        match self.syntax {
            Syntax::Jira => self.data(&escape_jira(&line)),
            Syntax::Format(Format::Text) => self.data(&break_tags(&line)),
            _ => self.data(&line),
        }
    }

    pub fn title(&mut self, title: &str) {
        if self.syntax == Syntax::Format(Format::Html) {
            self.markup("<h1 style=\"font-size:18px\">");
            self.text(title);
            self.markup("</h1>\n");
        } else {
            self.start_line();
            self.bold(title);
        }
    }

    /// Writes nothing for an empty text.
    pub fn line(&mut self, text: &str) {
        if !text.is_empty() {
            self.start_line();
            self.text(text);
        }
    }

    /// Writes nothing for an empty value.
    pub fn field(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.start_line();
            self.bold(&format!("{}:", name.trim()));
            self.text(&format!(" {value}"));
        }
    }

    /// A line of a list. Markdown's own lists differ too much between the services.
    pub fn item(&mut self, text: &str) {
        // A text message with a bullet would need a wider encoding.
        let marker = if self.syntax == Syntax::Format(Format::Text) { '-' } else { '•' };
        self.line(&format!("{marker} {text}"));
    }

    /// Sets the next line apart.
    pub fn paragraph(&mut self) {
        if !self.separator.is_empty() {
            self.separator = self.syntax.breaks()[1];
        }
    }

    /// Named links share a line.
    pub fn links(&mut self, links: &[(&str, &str)]) {
        for (index, (name, url)) in links.iter().enumerate() {
            if index == 0 || self.syntax == Syntax::Format(Format::Text) {
                self.start_line();
            } else {
                self.text(" · ");
            }
            self.link(name, url);
        }
    }

    /// `url` must have passed `is_link`.
    pub fn link(&mut self, name: &str, url: &str) {
        match self.syntax.format() {
            _ if self.syntax == Syntax::Jira => {
                self.markup("[");
                self.text(&name.replace(['[', ']', '|'], " "));
                self.markup("|");
                for c in url.chars() {
                    match c {
                        '[' | ']' | '{' | '}' | '|' | '\\' | '!' => {
                            chat::percent_encode(c, &mut self.output.text)
                        }
                        c => self.output.text.push(c),
                    }
                }
                self.markup("]");
            }
            Format::Text => self.text(&format!("{name}: {url}")),
            Format::Slack => {
                self.markup("<");
                self.data(url);
                self.markup("|");
                self.text(name);
                self.markup(">");
            }
            Format::Html | Format::TelegramHtml => {
                self.markup("<a href=\"");
                self.data(url);
                self.markup("\">");
                self.text(name);
                self.markup("</a>");
            }
            Format::Discord | Format::Teams | Format::TelegramMarkdown | Format::TelegramMarkdownV2 => {
                self.markup("[");
                self.text(name);
                self.markup("](");
                self.data(url);
                self.markup(")");
            }
        }
    }

    fn bold(&mut self, text: &str) {
        let [start, end] = self.syntax.bold();
        self.markup(start);
        self.text(text);
        self.markup(end);
    }

    fn start_line(&mut self) {
        self.markup(self.separator);
        self.separator = self.syntax.breaks()[0];
    }

    fn markup(&mut self, markup: &str) {
        self.output.text.push_str(markup);
    }

    /// Marks the text, so that `finish` escapes it for a chat.
    fn data(&mut self, text: &str) {
        let start = self.output.text.len();
        if matches!(self.syntax.format(), Format::Html | Format::TelegramHtml) {
            self.markup(
                &text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;"),
            );
        } else {
            self.markup(text);
        }
        self.output.data.push(start..self.output.text.len());
    }
}

/// Opsgenie and WeChat read HTML tags in their plain fields, but other services would show an entity as it is.
fn break_tags(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if out.ends_with('<') && (c.is_ascii_alphabetic() || matches!(c, '/' | '!' | '@')) {
            out.push(BREAK);
        }
        out.push(c);
    }
    out
}

fn escape_jira(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let neighbors = [text[..at].chars().next_back(), text[at + c.len_utf8()..].chars().next()];
        let is_inside_word = neighbors.iter().all(|neighbor| neighbor.is_some_and(char::is_alphanumeric));
        match c {
            // Two backslashes would break the line.
            '\\' => out.push_str("&#92;"),
            '[' | ']' | '{' | '}' | '|' | '!' => out.extend(['\\', c]),
            '*' | '_' | '-' | '+' | '^' | '~' | '#' if !is_inside_word => out.extend(['\\', c]),
            // A citation, and a quote or a heading.
            '?' if neighbors.contains(&Some('?')) => out.extend(['\\', c]),
            '.' if matches!(&text.as_bytes()[..at], b"bq" | [b'h', b'1'..=b'6']) => out.push_str("&#46;"),
            c => out.push(c),
        }
    }
    out
}
