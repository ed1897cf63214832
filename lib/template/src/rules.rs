//! Templates for the labels and annotations of alerting rules, expanded as in Prometheus.
//!
//! They can call Go's built-in functions and those of Prometheus
//! ([reference](https://prometheus.io/docs/prometheus/latest/configuration/template_reference/)).

mod address;
pub(crate) mod functions;
pub(crate) mod humanize;

use crate::{
    Args, Host, Missing, Options, Template, TemplateError, Value, notifications::Mode, render::render_in,
};

/// Provides external data to rule templates during rendering.
pub trait Source {
    /// Runs a PromQL query at the rule's evaluation time. This blocks, so only render where blocking is safe.
    fn query(&self, text: &str) -> Result<Vec<Sample>, String>;
    /// The external URL of the system, without a trailing slash.
    fn external_url(&self) -> &str;
    /// The rule's evaluation time in Unix milliseconds.
    fn timestamp_ms(&self) -> i64;
}

/// One series of a query result.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Label names and values, including the metric name.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
}

/// The variables of an alert's templates.
const ALERT_VARIABLES: &str = "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}\
                               {{$externalURL := .ExternalURL}}{{$value := .Value}}";

/// A rule template.
#[derive(Debug)]
pub struct RuleTemplate(Template);

impl RuleTemplate {
    /// Parses a template. `name` appears in error messages.
    pub fn parse(name: &str, text: &str, missing: Missing) -> Result<Self, TemplateError> {
        let options = Options { missing, ..Options::default() };
        Template::parse(name, text, &[functions::FUNCTIONS], options).map(Self)
    }

    /// Parses the template of an alert label or annotation, with variables for the fields `Labels`, `ExternalLabels`, `ExternalURL` and `Value` of dot.
    pub fn parse_alert(name: &str, text: &str) -> Result<Self, TemplateError> {
        Self::parse(name, &format!("{ALERT_VARIABLES}{text}"), Missing::Empty)
    }

    /// Renders the template with an arbitrary value as dot.
    pub fn render(&self, dot: Value<'_>, source: &dyn Source) -> Result<String, TemplateError> {
        let answers = Answers(source);
        let mut out = String::new();
        render_in(&self.0, None, Mode::Text, dot, &answers, &mut out)?;
        Ok(out)
    }
}

/// Adapts a [`Source`] to a template host.
struct Answers<'s>(&'s dyn Source);

impl Host for Answers<'_> {
    fn call<'a>(&'a self, name: &str, args: Args<'_, 'a>) -> Result<Value<'a>, String> {
        let url = self.0.external_url();
        Ok(match name {
            "query" => {
                let samples = self.0.query(args.text(0))?;
                Value::List(samples.into_iter().map(functions::sample).collect())
            }
            "externalURL" => Value::from(url),
            "pathPrefix" => {
                let host = url.split_once("://").map_or(url, |(_, host)| host);
                Value::from(host.find('/').and_then(|path| host.get(path..)).unwrap_or_default())
            }
            _ => Value::Float(self.0.timestamp_ms() as f64 / 1000.0),
        })
    }
}
