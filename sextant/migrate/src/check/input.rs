//! Reads files, and tells manifests from configuration files by their content.

use std::{
    collections::BTreeSet,
    io::Read,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use sextant_config::{Config, Key, text};
use sextant_kubernetes::{Verdict, text};
use sextant_rule_tools::manifests::{documents, objects, value_of};

use super::{
    files::File,
    formats::{Format, is_template, mentions_monitoring},
    kinds::Kind,
    objects::id,
    report::Report,
};

/// The same as for a file.
const STDIN_BYTES_MAX: u64 = 64 << 20;
const EXTENSIONS: [&str; 4] = ["yaml", "yml", "json", "rules"];

#[derive(Default)]
pub struct Input {
    pub objects: Vec<Value>,
    pub files: Vec<File>,
    /// What could not be parsed or recognised.
    pub report: Report,
    /// Ends loops of links, and counts a file once.
    seen: BTreeSet<PathBuf>,
}

impl Input {
    /// Reads a file, standard input, or what a directory has below it.
    pub fn read(&mut self, path: &Path) -> Result<()> {
        if path != "-" {
            return self.visit(path, true);
        }
        let mut bytes = Vec::new();
        std::io::stdin().take(STDIN_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        ensure!(
            bytes.len() as u64 <= STDIN_BYTES_MAX,
            "standard input exceeds {} MiB",
            STDIN_BYTES_MAX >> 20
        );
        self.parse("standard input", &text::decode(&bytes)?, true);
        Ok(())
    }

    fn visit(&mut self, path: &Path, is_named: bool) -> Result<()> {
        let name = path.display().to_string();
        if !self.seen.insert(path.canonicalize().unwrap_or_else(|_| path.to_owned())) {
            return Ok(());
        }
        if path.metadata().context(name.clone())?.is_dir() {
            let is_wanted = |path: &PathBuf| {
                let has_extension = EXTENSIONS
                    .iter()
                    .any(|e| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(e)));
                !file_name(path).starts_with('.') && (path.is_dir() || (path.is_file() && has_extension))
            };
            let entries = path.read_dir().and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
            let entries: BTreeSet<_> = entries.context(name)?;
            return entries.into_iter().filter(is_wanted).try_for_each(|path| self.visit(&path, false));
        }
        let before = self.files.len();
        match text::read(path) {
            // Some templates are valid YAML, with placeholders for values.
            Ok(text) if !is_named && text.contains("{{") && is_in_chart(path) => {
                self.report.skip_template(&name, mentions_monitoring(&text))
            }
            Ok(text) => self.parse(&name, &text, is_named),
            Err(error) => self.report.add("file", "", &name, Verdict::rejected(error.to_string())),
        }
        (before..self.files.len()).try_for_each(|index| self.follow(path, index))
    }

    /// Reads the rule files and templates that a file names.
    fn follow(&mut self, path: &Path, index: usize) -> Result<()> {
        let directory = glob::Pattern::escape(&path.parent().unwrap_or(path).to_string_lossy());
        for key in ["rule_files", "templates"] {
            let patterns = self.files[index].value[key].as_array().cloned().unwrap_or_default();
            for pattern in patterns.iter().filter_map(Value::as_str) {
                let found = glob::glob(&Path::new(&directory).join(pattern).to_string_lossy());
                let found =
                    Vec::from_iter(found.into_iter().flatten().flatten().filter(|path| path.is_file()));
                if found.is_empty() {
                    self.report.gap(format!(
                        "{}: {key}: no file matches {pattern:?}, so none was checked.",
                        path.display()
                    ));
                }
                for path in found {
                    if key == "rule_files" {
                        self.visit(&path, false)?;
                    } else {
                        let text = text::read(&path).with_context(|| path.display().to_string())?;
                        self.files[index].templates.push((file_name(&path), text));
                    }
                }
            }
        }
        Ok(())
    }

    /// A file that the user has not named gets a verdict only if it seems to configure monitoring.
    fn parse(&mut self, name: &str, text: &str, is_named: bool) {
        let counts = |input: &Self| input.objects.len() + input.files.len() + input.report.objects.len();
        let (before, mut has_definitions, mut has_template) = (counts(self), false, false);
        let format_of = if is_named { Format::guess } else { Format::recognise };
        let stem = Path::new(name).file_stem().unwrap_or_default();
        let is_expected = is_named || stem == "prometheus" || stem == "alertmanager";
        for (lines_before, text) in documents(text) {
            // These are large, and nested too deeply for the loader.
            if text.lines().any(|line| line.trim_end() == "kind: CustomResourceDefinition") {
                has_definitions = true;
                continue;
            }
            let place = || {
                if lines_before == 0 { name.to_owned() } else { format!("{name}, after line {lines_before}") }
            };
            match value_of(&text) {
                Ok(value) => match format_of(&value) {
                    Some(format) => self.files.push(File::new(format, place(), text, value)),
                    None => manifests(value).into_iter().for_each(|object| self.add_object(object)),
                },
                Err(error) if is_template(&text, &error) => has_template = true,
                Err(error) if is_expected || mentions_monitoring(&text) => {
                    self.report.add("file", "", &place(), Verdict::rejected(error.to_string()))
                }
                Err(_) => {}
            }
        }
        let is_known = counts(self) > before || has_definitions;
        match (has_template, is_named) {
            (true, true) => {
                self.report.add("file", "", name, Verdict::rejected("it is a template; render it first"))
            }
            (true, false) => self.report.skip_template(name, mentions_monitoring(text)),
            _ if is_known => {}
            (false, true) => {
                let reason = "it has neither manifests nor a known configuration. Render a chart with `helm template`, and pass a \
                    kubeconfig as --kubeconfig";
                self.report.add("file", "", name, Verdict::rejected(reason));
            }
            (false, false) => self.report.skip_other_file(name, mentions_monitoring(text)),
        }
    }

    fn add_object(&mut self, mut object: Value) {
        let is_described =
            object["metadata"].is_object() || object["metadata"].is_null() && Kind::of(&object).is_some();
        if object["kind"].is_string() && is_described {
            if text(&object, "/metadata/namespace").is_empty() {
                object["metadata"]["namespace"] = "default".into();
            }
            match Kind::meant_by(&object) {
                Some(Kind { group, version, .. }) => {
                    let [kind, namespace, name] = id(&object);
                    self.report.add(
                        kind,
                        namespace,
                        name,
                        Verdict::rejected(format!("its apiVersion must be {group}/{version}")),
                    );
                }
                None => self.objects.push(object),
            }
        }
    }
}

/// The objects of a document. `jq` and Jsonnet print arrays of them, and OpenShift has Templates.
fn manifests(mut document: Value) -> Vec<Value> {
    if document["kind"] == "Template" && document["objects"].is_array() {
        document = document["objects"].take();
    }
    match document {
        Value::Array(items) => {
            items.into_iter().filter(|item| item["apiVersion"].is_string()).flat_map(objects).collect()
        }
        document => objects(document),
    }
}

/// Whether a file is below the `templates` of a Helm chart.
fn is_in_chart(path: &Path) -> bool {
    let is_templates = |directory: &Path| {
        directory.ends_with("templates") && directory.with_file_name("Chart.yaml").is_file()
    };
    path.canonicalize().is_ok_and(|path| path.ancestors().any(is_templates))
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Reads arbitrary bytes as manifests, and translates their monitors.
pub fn fuzz_manifests(bytes: &[u8]) {
    static KEYS: LazyLock<Vec<Key>> = LazyLock::new(sextant_agent::all_keys);
    let mut input = Input::default();
    for is_named in [true, false] {
        input.parse("", &String::from_utf8_lossy(bytes), is_named);
    }
    input.report.summary();
    let mut objects = sextant_agent::preview::Objects::default();
    objects.all = input.objects;
    let config = Config::load(&KEYS, None, &[], |_| None).expect("the defaults");
    for object in &objects.all {
        super::files::embedded(object);
        futures::FutureExt::now_or_never(objects.judge_monitor(&config, object)).expect("no I/O");
    }
}
