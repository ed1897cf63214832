//! The file `agent.logs.config_file`: rules for lines, and files to follow.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use parking_lot::Mutex;
use regex::Regex;
use serde::Deserialize;
use sextant_agent_source::Context;
use sextant_config::yaml;
use sextant_model::{Labels, Matcher, search_regex};
use sextant_promql::parse_metric_selector;
use sextant_relabel::{RelabelSection, StreamChoice, TextRule, check_line_name};

use crate::{
    config::{CONFIG_FILE, MAX_LINE_SIZE, check_label_name},
    follower::Globs,
    parser::{Format, Names, Parser},
    rewrite::Relabeler,
};

const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// Each rule may search every line.
const RULES_MAX: usize = 1000;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Schema {
    rules: Vec<RuleSchema>,
    files: Vec<FileSet>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RuleSchema {
    action: String,
    selector: Option<String>,
    field: Option<String>,
    pub regex: Option<String>,
    replacement: Option<String>,
    relabel_configs: Option<Vec<RelabelSection>>,
    pub format: Option<Format>,
    pub labels: Option<Names>,
    pub metadata: Option<Names>,
    pub timestamp: Option<String>,
    pub timestamp_format: Option<String>,
    pub timezone: Option<String>,
    pub line: Option<String>,
}

/// Files whose lines get the same labels.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileSet {
    pub paths: Vec<String>,
    pub exclude: Vec<String>,
    pub labels: BTreeMap<String, String>,
}

pub(crate) enum Action {
    /// `drop` or `redact`.
    Text(TextRule),
    /// The expression matches the first line of a record.
    Multiline(Regex),
    Parse(Parser, Regex),
    Relabel(Relabeler),
}

pub(crate) struct Rule {
    selector: Vec<Matcher>,
    pub action: Action,
}

/// One version of the file.
#[derive(Default)]
pub(crate) struct RuleSet {
    pub rules: Vec<Arc<Rule>>,
    pub files: Vec<FileSet>,
}

impl RuleSet {
    pub fn parse(text: &str) -> Result<Self> {
        let document = yaml::Document::parse(text)?;
        let Schema { rules, files } = document.deserialize()?;
        ensure!(rules.len() <= RULES_MAX, "more than {RULES_MAX} rules");
        let place = |list: &str, i: usize| document.place(&format!("{list}[{i}]")).describe(list);
        for (i, set) in files.iter().enumerate() {
            set.validate().with_context(|| place("files", i))?;
        }
        let compile = |(i, rule)| Rule::new(rule).map(Arc::new).with_context(|| place("rules", i));
        Ok(Self { rules: rules.into_iter().enumerate().map(compile).collect::<Result<_>>()?, files })
    }

    /// The rules `drop` and `redact` that may apply to a stream, in order.
    pub fn text_rules(&self, labels: &Labels) -> Vec<(Arc<Rule>, StreamChoice)> {
        self.rules
            .iter()
            .filter_map(|rule| rule.text()?.choose(labels.as_bytes()).map(|choice| (rule.clone(), choice)))
            .collect()
    }

    /// The rules whose selectors match a stream's labels, in order.
    pub fn of<'a>(&'a self, labels: &'a Labels) -> impl Iterator<Item = &'a Arc<Rule>> {
        self.rules.iter().filter(|rule| rule.selects(labels))
    }
}

impl FileSet {
    pub fn validate(&self) -> Result<()> {
        ensure!(!self.paths.is_empty(), "`paths` is empty");
        Globs::new(Path::new("/"), &self.paths, &self.exclude)?;
        self.labels.keys().try_for_each(|name| check_label_name(name)).map_err(|e| anyhow!(e))
    }
}

impl Rule {
    pub fn selects(&self, labels: &Labels) -> bool {
        self.selector.iter().all(|matcher| matcher.matches(labels.get(&matcher.name).unwrap_or("")))
    }

    pub fn text(&self) -> Option<&TextRule> {
        if let Action::Text(rule) = &self.action { Some(rule) } else { None }
    }

    pub fn starts_record(&self, line: &str) -> bool {
        matches!(&self.action, Action::Multiline(start) if start.is_match(line))
    }

    fn new(mut schema: RuleSchema) -> Result<Self> {
        schema.regex.take_if(|regex| regex.is_empty());
        let (action, has_regex) = (schema.action.clone(), schema.regex.is_some());
        let selector = schema.selector.as_deref().map(parse_metric_selector).transpose();
        let selector = selector.map_err(|e| anyhow!("selector: {e}"))?.unwrap_or_default();
        ensure!(
            selector.iter().all(|matcher| matcher.name != sextant_model::METRIC_NAME),
            "selector: expected labels in braces, such as {{namespace=\"shop\"}}"
        );
        for (owner, key, is_set) in [
            ("redact", "a replacement", schema.replacement.is_some()),
            ("redact", "a field", schema.field.is_some()),
            ("relabel", "relabel_configs", schema.relabel_configs.is_some()),
            ("parse", "a format", schema.format.is_some() || schema.timestamp_format.is_some()),
            ("parse", "labels and metadata", schema.labels.is_some() || schema.metadata.is_some()),
            ("parse", "a timestamp", schema.timestamp.is_some() || schema.timezone.is_some()),
            ("parse", "a line", schema.line.is_some()),
        ] {
            ensure!(!is_set || action == owner, "only `{owner}` takes {key}, but the action is {action:?}");
        }
        let pattern = schema.regex.clone().unwrap_or_default();
        let regex = || search_regex(&pattern).map_err(|e| anyhow!("regex: {e}"));
        let action = match action.as_str() {
            "multiline" if !has_regex => bail!("`{action}` needs a regex"),
            "relabel" if has_regex => bail!("`relabel` takes a regex only within relabel_configs"),
            "drop" | "redact" => {
                if let Some(error) = selector.iter().find_map(|matcher| check_line_name(&matcher.name).err())
                {
                    let effect =
                        if action == "drop" { "drops nothing" } else { "masks as if it lacked a matcher" };
                    tracing::warn!("a rule in {CONFIG_FILE} {effect}, because {error}");
                }
                let rule =
                    TextRule::new(&action, &selector, schema.field.as_deref(), &pattern, schema.replacement);
                Action::Text(rule.map_err(|e| anyhow!(e))?)
            }
            "multiline" => Action::Multiline(regex()?),
            "parse" => {
                let regex = regex()?;
                Action::Parse(Parser::new(schema, &regex)?, regex)
            }
            "relabel" => Action::Relabel(Relabeler::new(&schema.relabel_configs.unwrap_or_default())?),
            _ => bail!("action: expected drop, redact or multiline for text, or parse or relabel for labels"),
        };
        Ok(Self { selector, action })
    }
}

/// The current rules. It reloads its file when used, and keeps the last valid version. Clones share it.
#[derive(Clone)]
pub struct Rules(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    path: Option<PathBuf>,
    loaded: Mutex<Loaded>,
    pub line_bytes_max: usize,
    pub counts: Counts,
}

#[derive(Default)]
pub(crate) struct Counts {
    pub sent: AtomicU64,
    pub dropped: AtomicU64,
    pub redacted: AtomicU64,
    pub unparsed: AtomicU64,
    pub split: AtomicU64,
    pub failed_reloads: AtomicU64,
}

struct Loaded {
    set: Arc<RuleSet>,
    /// The text last read, or why it could not be.
    text: Result<String, String>,
    read_at: Instant,
}

impl Rules {
    /// Fails if the file is invalid. The configuration must have [`crate::KEYS`].
    pub fn open(context: &Context) -> Result<Self> {
        let path = context.config.optional(CONFIG_FILE).map(PathBuf::from);
        let text = path.as_deref().map_or(Ok(String::new()), read);
        let set = match &path {
            Some(path) => parse(path, &text)?,
            None => Arc::default(),
        };
        Ok(Self::new(path, set, text, context.config.bytes(MAX_LINE_SIZE) as usize))
    }

    pub(crate) fn new(
        path: Option<PathBuf>,
        set: Arc<RuleSet>,
        text: Result<String, String>,
        line_bytes_max: usize,
    ) -> Self {
        let loaded = Mutex::new(Loaded { set, text, read_at: Instant::now() });
        Self(Arc::new(Shared { path, loaded, line_bytes_max, counts: Counts::default() }))
    }

    pub(crate) fn current(&self) -> Arc<RuleSet> {
        let mut loaded = self.0.loaded.lock();
        if let Some(path) = &self.0.path
            && loaded.read_at.elapsed() >= RELOAD_INTERVAL
        {
            let text = read(path);
            // A file is empty while it is rewritten in place, and redaction must not lapse then.
            let is_blank = text.as_ref().is_ok_and(|text| text.is_empty());
            if text != loaded.text && !is_blank {
                match parse(path, &text) {
                    Ok(set) => {
                        tracing::info!(path = %path.display(), "reloaded the log rules");
                        loaded.set = set;
                    }
                    Err(error) => {
                        self.0.counts.failed_reloads.fetch_add(1, Relaxed);
                        tracing::error!("keeping the last log rules: {error:#}");
                    }
                }
                loaded.text = text;
            }
            loaded.read_at = Instant::now();
        }
        loaded.set.clone()
    }
}

fn read(path: &Path) -> Result<String, String> {
    sextant_config::text::read(path).map_err(|e| e.to_string())
}

fn parse(path: &Path, text: &Result<String, String>) -> Result<Arc<RuleSet>> {
    let set = text.as_ref().map_err(|e| anyhow!("{e}")).and_then(|text| RuleSet::parse(text));
    set.map(Arc::new).with_context(|| format!("{CONFIG_FILE} {}", path.display()))
}
