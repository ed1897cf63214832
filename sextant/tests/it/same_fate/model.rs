//! Records, policies, and what a policy does to a record. Nothing here depends on a protocol or on the product's code.

use serde_json::{Value, json};
use sextant_testkit::Mutator;

pub const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Signal {
    Metrics,
    Logs,
    Spans,
    Profiles,
}

impl Signal {
    pub const ALL: [Self; 4] = [Self::Metrics, Self::Logs, Self::Spans, Self::Profiles];

    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Whether it has text, which rules can search and mask.
    pub fn has_text(self) -> bool {
        matches!(self, Self::Logs | Self::Spans)
    }
}

/// What a selector can name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Name {
    Cluster,
    Namespace,
    Pod,
    Container,
    Node,
    Level,
    /// A field of the application's own.
    Route,
}

impl Name {
    pub const PLACE: [Self; 5] = [Self::Cluster, Self::Namespace, Self::Pod, Self::Container, Self::Node];
    pub const ALL: [Self; 7] =
        [Self::Cluster, Self::Namespace, Self::Pod, Self::Container, Self::Node, Self::Level, Self::Route];

    pub fn label(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// An empty value is a missing one.
    pub fn values(self) -> [&'static str; 3] {
        match self {
            Self::Cluster => ["eu", "us", ""],
            Self::Namespace => ["shop", "prod", "dev"],
            Self::Pod => ["cart-0", "cart-1", "till-0"],
            Self::Container => ["app", "proxy", ""],
            Self::Node => ["node-a", "node-b", ""],
            Self::Level => ["error", "debug", "info"],
            Self::Route => ["/pay", "/healthz", ""],
        }
    }
}

/// Something unusual about a record, which must not change its fate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Oddity {
    /// A field of this many bytes.
    LongField(usize),
    /// As many fields as OpenTelemetry's SDKs allow.
    ManyFields,
    /// An `@timestamp` of the application's own, without a zone.
    LocalTime,
    /// The password is in the object `user`.
    Nested,
}

#[derive(Clone, Debug)]
pub struct Record {
    pub id: usize,
    pub signal: Signal,
    /// Only reports use it.
    pub sender: &'static str,
    /// In the order of [`Name::ALL`].
    pub values: [String; 7],
    /// Never close to a period of retention.
    pub age_ms: i64,
    pub time_ms: i64,
    pub oddity: Option<Oddity>,
}

impl Record {
    pub fn get(&self, name: Name) -> &str {
        &self.values[name as usize]
    }

    pub fn set(&mut self, name: Name, value: &str) {
        self.values[name as usize] = value.to_owned();
    }

    /// The text by which any response shows that it has this record.
    pub fn marker(&self) -> String {
        format!("zq{}z", self.id)
    }

    /// Its bytes are ASCII, so a string can stand for them.
    pub fn trace_id(&self) -> String {
        format!("job{:013}", self.id).bytes().map(|byte| format!("{byte:02x}")).collect()
    }

    pub fn secret(&self, secret: Secret) -> String {
        match secret {
            Secret::Password => format!("hunter{}x", self.id),
            Secret::Token => format!("sesame{}x", self.id),
            Secret::Pin => format!("digits{}x", self.id),
            Secret::ApiKey => format!("fedcba{:026x}", self.id),
        }
    }
}

/// The ids of the records that a response mentions.
pub fn marked(text: &str) -> impl Iterator<Item = usize> {
    text.split("zq").skip(1).filter_map(|rest| rest.split_once('z')?.0.parse().ok())
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Secret {
    /// A field whose value has no shape.
    Password,
    /// A part of the message.
    Token,
    /// A part of the message in quotes, which JSON escapes.
    Pin,
    /// A field whose value looks like a trace id.
    ApiKey,
}

#[derive(Clone)]
pub struct Matcher {
    name: Name,
    values: Vec<&'static str>,
    is_negated: bool,
    /// Chooses among the ways to write the name.
    spelling: usize,
}

impl Matcher {
    pub fn is(name: Name, value: &'static str) -> Self {
        Self { name, values: vec![value], is_negated: false, spelling: 0 }
    }

    pub fn is_not(name: Name, value: &'static str) -> Self {
        Self { is_negated: true, ..Self::is(name, value) }
    }

    pub fn spelled(self, spelling: usize) -> Self {
        Self { spelling, ..self }
    }

    fn draw(random: &mut Mutator<'_>, name: Name) -> Self {
        let values = (0..=random.below(2)).map(|_| *random.pick(&name.values())).collect();
        Self { name, values, is_negated: random.below(2) == 0, spelling: random.below(6) }
    }

    fn matches(&self, record: &Record) -> bool {
        self.accepts(record.get(self.name))
    }

    fn accepts(&self, value: &str) -> bool {
        self.values.contains(&value) != self.is_negated
    }

    /// Whether it matches with and without a line's fields. The route is the only field that selectors name.
    fn readings(&self, record: &Record) -> [bool; 2] {
        let is_field = record.signal == Signal::Logs && self.name == Name::Route;
        [self.matches(record), if is_field { self.accepts("") } else { self.matches(record) }]
    }

    fn text(&self, signal: Signal) -> String {
        let label = self.name.label();
        let spellings: &[&str] = match (signal, self.name) {
            (Signal::Logs, Name::Level) => &["level", "detected_level"],
            (Signal::Spans, Name::Level) => &["status"],
            (Signal::Spans, Name::Route) => &["`http.route`", "`span.http.route`", "`attributes.http.route`"],
            (Signal::Profiles, Name::Level) => &["`labels.level`"],
            (Signal::Profiles, Name::Route) => &["`labels.route`"],
            _ => &[&label],
        };
        let mut value = self.values.join("|");
        if signal == Signal::Spans {
            value = value.replace("debug", "unset").replace("info", "ok");
        }
        let operator = match (self.is_negated, self.values.len()) {
            (false, 1) => "=",
            (true, 1) => "!=",
            (false, _) => "=~",
            (true, _) => "!~",
        };
        format!("{}{operator}`{value}`", spellings[self.spelling % spellings.len()])
    }
}

/// Without matchers, it selects everything.
#[derive(Clone, Default)]
pub struct Selector(pub Vec<Matcher>);

impl Selector {
    /// Its first matcher asks for a part of the place, since LogQL needs one that rejects a missing label.
    pub fn draw(random: &mut Mutator<'_>, names: &[Name]) -> Self {
        let part = *random.pick(&Name::PLACE);
        let mut matchers = vec![Matcher::is(part, part.values()[random.below(2)])];
        let other = *random.pick(names);
        if other != part {
            matchers.push(Matcher::draw(random, other));
        }
        Self(matchers)
    }

    pub fn matches(&self, record: &Record) -> bool {
        self.0.iter().all(|matcher| matcher.matches(record))
    }

    pub fn text(&self, signal: Signal) -> String {
        format!("{{{}}}", Vec::from_iter(self.0.iter().map(|matcher| matcher.text(signal))).join(","))
    }
}

#[derive(Clone, Copy)]
pub enum Action {
    Drop,
    /// Drops the lines of the level `debug`, by this regex.
    DropDebug(&'static str),
    MaskRegex(Secret, &'static str),
    MaskField(Secret, &'static str),
}

pub const DROPS: [Action; 3] =
    [Action::Drop, Action::DropDebug("level=debug"), Action::DropDebug(r#""level": ?"debug""#)];
pub const MASKS: [Action; 9] = [
    Action::MaskRegex(Secret::Password, r#"(password"?\s*[=:]\s*"?)[^"\s,]+"#),
    Action::MaskRegex(Secret::ApiKey, r"\b[0-9a-f]{32}\b"),
    Action::MaskRegex(Secret::Pin, r#"(pin"?\s*[=:]\s*"?)[^"\s,]+"#),
    Action::MaskRegex(Secret::Password, r#"("password":\s*")[^"]*"#),
    Action::MaskRegex(Secret::Token, r"(token=)\w+"),
    Action::MaskRegex(Secret::Pin, r"digits\d+x"),
    Action::MaskField(Secret::Pin, "pin"),
    Action::MaskField(Secret::Password, "password"),
    Action::MaskField(Secret::ApiKey, "api_key"),
];

/// The rules of ingestion.
#[derive(Default)]
pub struct Rules {
    pub of_text: Vec<(Selector, Action)>,
    /// Relabelling drops the series with this value.
    pub of_series: Option<(Name, &'static str)>,
}

impl Rules {
    pub fn drops(&self, record: &Record) -> bool {
        if record.signal == Signal::Metrics {
            return self.of_series.is_some_and(|(name, value)| record.get(name) == value);
        }
        self.actions(record).any(|action| match action {
            Action::Drop => true,
            Action::DropDebug(_) => record.signal == Signal::Logs && record.get(Name::Level) == "debug",
            _ => false,
        })
    }

    pub fn masked(&self, record: &Record) -> Vec<Secret> {
        let secret = |action| match action {
            Action::MaskRegex(secret, _) | Action::MaskField(secret, _) => Some(secret),
            _ => None,
        };
        self.actions(record).filter_map(secret).collect()
    }

    fn actions(&self, record: &Record) -> impl Iterator<Item = Action> {
        let matching = self.of_text.iter().filter(|(selector, _)| selector.matches(record));
        matching.filter(|_| record.signal.has_text()).map(|(_, action)| *action)
    }

    pub fn limits(&self) -> Value {
        let rule = |signal, (selector, action): &(Selector, Action)| {
            let mut rule = match action {
                Action::Drop => json!({"action": "drop"}),
                Action::DropDebug(regex) => json!({"action": "drop", "regex": regex}),
                Action::MaskRegex(_, regex) if regex.starts_with('(') => {
                    json!({"action": "redact", "regex": regex, "replacement": "${1}***"})
                }
                Action::MaskRegex(_, regex) => json!({"action": "redact", "regex": regex}),
                Action::MaskField(_, field) => json!({"action": "redact", "field": field}),
            };
            if !selector.0.is_empty() {
                rule["selector"] = selector.text(signal).into();
            }
            rule
        };
        let list = |signal| Value::from_iter(self.of_text.iter().map(|one| rule(signal, one)));
        let relabelling = Value::from_iter(self.of_series.map(|(name, value)| {
            json!({"action": "drop", "source_labels": ["__name__", name.label()], "regex": format!("orders;{value}")})
        }));
        json!({"log_rules": list(Signal::Logs), "span_rules": list(Signal::Spans), "metric_relabel_configs": relabelling})
    }
}

/// Periods in days. The first matching rule applies, but a line's fields can only lengthen its period.
pub struct Retention {
    pub rules: Vec<(Selector, i64)>,
    pub days: i64,
}

impl Retention {
    pub fn expires(&self, record: &Record) -> bool {
        let is_older = |days: i64| record.age_ms > days * DAY_MS;
        for (selector, days) in &self.rules {
            let readings = Vec::from_iter(selector.0.iter().map(|matcher| matcher.readings(record)));
            if readings.iter().all(|matches| matches.contains(&true)) && !is_older(*days) {
                return false;
            }
            if readings.iter().all(|matches| !matches.contains(&false)) {
                return true;
            }
        }
        is_older(self.days)
    }

    pub fn limits(&self) -> Value {
        let [series, streams, spans, profiles] = Signal::ALL.map(|signal| {
            let rule = |(selector, days): &(Selector, i64)| json!({"selector": selector.text(signal), "period": format!("{days}d")});
            Value::from_iter(self.rules.iter().map(rule))
        });
        let period = format!("{}d", self.days);
        json!({"retention": period, "log_retention": period, "table_retention": {"spans": period, "profiles": period},
            "retention_series": series, "log_retention_streams": streams,
            "table_retention_rows": {"spans": spans, "profiles": profiles}})
    }
}
