//! Notification templates, in the language of Prometheus' Alertmanager.
//!
//! Parse a configuration's files once into [`Templates`]. For each notification, make its [`Data`] and a [`Renderer`], and render
//! each field of the receiver in the [`Format`] in which the service reads it. A title or body without a template of the user's comes from the [`Message`].

#![forbid(unsafe_code)]

mod chat;
mod data;
mod links;
mod message;
pub mod testing;

use std::{
    cell::OnceCell,
    sync::{Arc, LazyLock},
};

pub use data::Data;
pub use message::{Message, Syntax};
use sextant_template::{
    Limits, TemplateError, Value,
    notifications::{Mode, Set},
};

/// How the reader of a field interprets it. In all formats but `Text`, markup that the template's author wrote works, and labels
/// and annotations stay text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Nothing is escaped.
    Text,
    /// Escaped by context, like Go's `html/template`.
    Html,
    /// Slack's `mrkdwn`.
    Slack,
    Discord,
    /// The Markdown of Teams' cards.
    Teams,
    TelegramHtml,
    TelegramMarkdown,
    TelegramMarkdownV2,
}

/// Maximum size of a template file, in bytes.
const LARGEST_FILE: usize = 1 << 20;
/// Maximum size of a rendered field before chat markup is escaped, in bytes.
const LONGEST_OUTPUT: usize = 16 << 20;
/// The steps that a field may take for each label and annotation, in addition to a million.
const STEPS_PER_PAIR: usize = 100;

static DEFAULTS: LazyLock<Set> = LazyLock::new(|| {
    let mut set = Set::default();
    set.add("defaults.tmpl", include_str!("defaults.tmpl")).expect("the default templates are valid");
    set
});

/// The default templates, and the definitions of a configuration's files. `default()` has no files.
#[derive(Clone, Debug)]
pub struct Templates {
    set: Arc<Set>,
    link_query: Option<String>,
}

impl Default for Templates {
    fn default() -> Self {
        Self { set: Arc::new(DEFAULTS.clone()), link_query: None }
    }
}

impl Templates {
    /// Parses (file name, text) pairs. A later definition replaces an earlier one or a default. An error names the file and line.
    pub fn parse<N: AsRef<str>, T: AsRef<str>>(
        files: impl IntoIterator<Item = (N, T)>,
    ) -> Result<Self, TemplateError> {
        let mut templates = Self::default();
        for (name, text) in files {
            let (name, text) = (name.as_ref(), text.as_ref());
            if text.len() > LARGEST_FILE {
                return Err(TemplateError::Parse(format!(
                    "{name}: the file is larger than {LARGEST_FILE} bytes"
                )));
            }
            Arc::make_mut(&mut templates.set).add(name, &text.replace("\r\n", "\n"))?;
        }
        Ok(templates)
    }

    /// The same templates, whose links such as `{{ .ExternalURL }}/#/silences` get this query.
    #[must_use]
    pub fn with_link_query(&self, link_query: Option<String>) -> Self {
        Self { set: self.set.clone(), link_query }
    }

    /// The default templates, with the same links.
    #[must_use]
    pub fn without_files(&self) -> Self {
        Self::default().with_link_query(self.link_query.clone())
    }

    /// Checks the syntax and function names of a field's template. Errors name `field`, and never quote more than a token.
    pub fn check(field: &str, text: &str) -> Result<(), TemplateError> {
        Set::default().add(field, text)
    }

    /// The names that a field's template calls, directly or not, and that nothing defines. Alertmanager loads such a
    /// configuration, so this is worth a warning only.
    pub fn undefined(&self, text: &str) -> Vec<String> {
        self.set.undefined("", text).unwrap_or_default()
    }

    /// Whether a field's template calls, directly or not, a definition of the configuration's files.
    pub fn redefines(&self, text: &str) -> bool {
        self.set.calls_addition(&DEFAULTS, text).unwrap_or_default()
    }

    /// Prepares to render the fields of one notification.
    pub fn renderer<'a>(&'a self, data: &'a Data<'a>) -> Renderer<'a> {
        Renderer { templates: self, data, prepared: OnceCell::new(), message: OnceCell::new() }
    }
}

/// Renders the fields of one notification. It is not `Send`: drop it before an `await`.
pub struct Renderer<'a> {
    templates: &'a Templates,
    data: &'a Data<'a>,
    /// The dot and the limits. Most webhooks never need them.
    prepared: OnceCell<(Value<'a>, Limits)>,
    message: OnceCell<Message<'a>>,
}

impl Renderer<'_> {
    /// The default message. Its last link is that of the template `__alertmanagerURL`.
    pub fn message(&self) -> &Message<'_> {
        self.message.get_or_init(|| {
            let list_url = self.text(r#"{{ template "__alertmanagerURL" . }}"#).unwrap_or_default();
            Message::new(self.data, list_url.trim().to_owned())
        })
    }

    /// Renders a field's template, such as `{{ template "slack.default.title" . }}`. It may write at most 16 MiB.
    pub fn render(&self, text: &str, format: Format) -> Result<String, TemplateError> {
        self.escaped(text, format, false)
    }

    /// Like [`Format::Teams`], for chats in which `@name` notifies. Only the template's author can mention someone.
    pub fn markdown(&self, text: &str) -> Result<String, TemplateError> {
        self.escaped(text, Format::Teams, true)
    }

    fn escaped(&self, text: &str, format: Format, has_mentions: bool) -> Result<String, TemplateError> {
        let mode = match format {
            Format::Text => Mode::Text,
            Format::Html | Format::TelegramHtml => Mode::Html,
            _ => Mode::Marked,
        };
        let (dot, limits) = self.prepared.get_or_init(|| {
            let pairs = self.data.alerts.iter().map(|alert| alert.labels.len() + alert.annotations.len());
            let steps = Limits::default().steps + STEPS_PER_PAIR * pairs.sum::<usize>();
            (self.data.to_value(), Limits { output: LONGEST_OUTPUT, steps, ..Limits::default() })
        });
        let mut output = self.templates.set.render(text, dot.clone(), mode, *limits)?;
        if let Some(query) = &self.templates.link_query {
            output = links::add_query(output, self.data.external_url, query);
        }
        Ok(chat::escape(output, format, has_mentions))
    }

    /// Renders as [`Format::Text`].
    pub fn text(&self, text: &str) -> Result<String, TemplateError> {
        self.render(text, Format::Text)
    }
}
