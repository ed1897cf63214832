//! Output that depends on where a value comes from: HTML, and text in which the data is marked.

use std::ops::Range;

use super::{Done, Renderer, call::BYTES_PER_STEP};
use crate::{
    Args, Full, Sink, Text, Value,
    ast::Literal,
    format,
    html::Context,
    origins::{Origin, Origins},
};

#[derive(Default)]
pub(super) struct Tracker<'a> {
    pub origins: Origins<'a>,
    /// `None` for marked text.
    pub html: Option<Context>,
    /// The parts of the output that the author did not write.
    pub data: Vec<Range<usize>>,
}

impl Tracker<'_> {
    fn mark(&mut self, range: Range<usize>) {
        match self.data.last_mut() {
            _ if range.is_empty() => {}
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.data.push(range),
        }
    }
}

impl<'a> Renderer<'a, '_> {
    pub(super) fn is_html(&self) -> bool {
        self.tracker.as_ref().is_some_and(|tracker| tracker.html.is_some())
    }

    #[inline]
    pub(super) fn literal(&mut self, literal: &'a Literal) -> Value<'a> {
        let text = Text::Borrowed(&literal.value);
        match &mut self.tracker {
            Some(tracker) => tracker.origins.set(text, Origin::Author),
            None => Value::Text(text),
        }
    }

    /// Writes literal text of an HTML template.
    pub(super) fn write_html(&mut self, text: &str) -> Done<()> {
        self.charge(text.len() / BYTES_PER_STEP)?;
        let Some(html) = self.tracker.as_mut().and_then(|tracker| tracker.html.as_mut()) else {
            return Ok(());
        };
        html.text(text, &mut self.out).map_err(|message| self.fail(message))
    }

    /// Prints the value of an action. `escaper` is the last function of its pipeline.
    pub(super) fn print_tracked(&mut self, value: &Value<'a>, escaper: &str) -> Done<()> {
        let mut text = String::new();
        match value {
            Value::Nil if self.is_html() => {}
            Value::Nil => text.push_str("<no value>"),
            _ => format::print(value, &mut Sink::new(&mut text, self.options.limits.output))
                .map_err(|Full| self.full())?,
        }
        self.charge(text.len() / BYTES_PER_STEP)?;
        let Some(tracker) = &mut self.tracker else { return Ok(()) };
        let start = self.out.len();
        let origin =
            if escaper == "urlquery" { Some(Origin::Url) } else { tracker.origins.get(value).cloned() };
        let written = match &mut tracker.html {
            Some(html) => html.value(value, &text, origin.as_ref(), &mut self.out),
            None => self.out.push_str(&text).map_err(String::from),
        };
        match &origin {
            Some(Origin::Author | Origin::Html) => {}
            Some(mixed @ Origin::Mixed(_)) => {
                let data = (0..text.len()).filter(|i| !mixed.is_authors(*i));
                data.for_each(|i| tracker.mark(start + i..start + i + 1));
            }
            Some(Origin::Url) | None => tracker.mark(start..self.out.len()),
        }
        written.map_err(|message| self.fail(message))
    }

    /// Records the origin of what the function or method `name` returned. `run` calls it again.
    pub(super) fn trace(
        &mut self,
        name: &str,
        args: Args<'_, 'a>,
        result: Value<'a>,
        run: impl Fn(Args<'_, 'a>) -> Option<Value<'a>>,
    ) -> Value<'a> {
        let (Some(tracker), Value::Text(text)) = (&mut self.tracker, &result) else { return result };
        let origin = match name {
            "safeHtml" => Some(Origin::Html),
            "safeUrl" => Some(Origin::Url),
            _ if tracker.html.is_some() => None,
            _ => tracker.origins.derive(name, args, text, run),
        };
        match origin {
            Some(origin) => tracker.origins.copy(text, origin),
            None => result,
        }
    }

    pub(super) fn finish_html(&self) -> Done<()> {
        let html = self.tracker.as_ref().and_then(|tracker| tracker.html.as_ref());
        html.map_or(Ok(()), Context::finish).map_err(|message| self.fail(message))
    }
}
