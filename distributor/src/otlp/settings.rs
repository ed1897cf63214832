//! Reads how OTLP metrics are named from the process's settings, the section `otlp` of its `prometheus.yml`, and a tenant's limits.

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, de::IgnoredAny};
use sextant_compatibility::{Behaviour, Compatibility};
use sextant_config::{
    Config, Key, Kind,
    yaml::{self, Document},
};
use sextant_limits::TenantNaming;

use super::{OtlpOptions, Strategy};

/// The file in `data_dir` by which 0.4.0 marked a new installation. An upgrade takes it into the compatibility level.
pub const NEW_INSTALLATION_FILE: &str = "otlp-identify-resources";

pub(crate) const PROMOTE: Key = Key::new(
    "distributor.otlp_promote_resource_attributes",
    Kind::Text,
    "",
    "Comma-separated resource attributes that become labels of every OTLP metric, in addition to `job` and `instance`.",
)
.list_of_phrases();

pub(crate) const IDENTIFY: Key = Key::new(
    "distributor.otlp_identify_resources",
    Kind::Text,
    "auto",
    "Whether the attributes that tell OTLP resources apart become labels of their metrics: `true`, `false`, or `auto` to follow the compatibility level, which then also decides whether `otlp` in `agent.scrape_config` applies.",
)
.checked_by(|value| match value {
    "auto" | "true" | "false" => Ok(()),
    _ => Err("expected auto, true or false".to_owned()),
});

/// The choices that [`OtlpOptions`] cannot gain without breaking its users.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResourceOptions {
    /// The attributes that `resource::identifying` chooses become labels.
    pub identifies: bool,
    /// `target_info` also has the attributes that give `job` and `instance`.
    pub keeps_service: bool,
    /// A point without a cluster or a namespace gets its resource's, so that scopes can contain it.
    pub places: bool,
    /// If set, series get all labels of their place whose values are at most this long.
    pub place_bytes_max: Option<usize>,
}

#[derive(Deserialize)]
struct File<T> {
    otlp: Option<T>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Section {
    promote_resource_attributes: Vec<String>,
    promote_all_resource_attributes: bool,
    ignore_resource_attributes: Vec<String>,
    translation_strategy: String,
    keep_identifying_resource_attributes: bool,
    convert_histograms_to_nhcb: bool,
    promote_scope_metadata: bool,
    label_name_underscore_sanitization: bool,
    label_name_preserve_multiple_underscores: bool,
}

/// What `auto` leaves to the compatibility level.
pub(crate) struct ByLevel {
    compatibility: Compatibility,
    with_section: Option<(OtlpOptions, ResourceOptions)>,
}

impl ByLevel {
    /// The options in force, given those without the section. `None` until the level is known.
    pub(super) fn choose<'a>(&'a self, plain: &'a OtlpOptions) -> Option<(&'a OtlpOptions, ResourceOptions)> {
        let record = self.compatibility.record()?;
        let (options, resources) = match &self.with_section {
            Some((options, resources)) if record.has(Behaviour::OtlpSection) => (options, *resources),
            _ => (plain, ResourceOptions::default()),
        };
        Some((
            options,
            ResourceOptions { identifies: record.has(Behaviour::IdentifiedResources), ..resources },
        ))
    }
}

pub(crate) fn read(
    config: &Config,
    compatibility: &Compatibility,
) -> Result<(OtlpOptions, ResourceOptions, Option<ByLevel>)> {
    let with_section = section(config).map(|section| options(config, section?)).transpose();
    let plain = options(config, Section::default())?;
    if let Ok(identifies) = config.text(IDENTIFY.path).parse() {
        let (options, resources) = with_section?.unwrap_or(plain);
        return Ok((options, ResourceOptions { identifies, ..resources }, None));
    }
    let with_section = match with_section {
        read if compatibility.has(Behaviour::OtlpSection) => read?,
        Ok(None) => None,
        Ok(read) => {
            let key = IDENTIFY.path;
            tracing::warn!(
                "the section otlp could rename stored series; below compatibility level 0.5, it is ignored until {key} is true or false"
            );
            read
        }
        Err(error) => {
            tracing::warn!("the section otlp is invalid, and is ignored: {error:#}");
            None
        }
    };
    let by_level =
        compatibility.is_followed().then(|| ByLevel { compatibility: compatibility.clone(), with_section });
    Ok((plain.0, plain.1, by_level))
}

/// The agent reports a file that is missing or is not YAML.
fn section(config: &Config) -> Option<Result<Section>> {
    let path = config.optional("agent.scrape_config")?;
    let text = yaml::read(path.as_ref()).ok()?;
    let document = Document::parse(&text).ok()?;
    document.deserialize::<File<IgnoredAny>>().ok()?.otlp?;
    Some(document.deserialize::<File<_>>().context(path.to_owned()).map(|file| file.otlp.unwrap_or_default()))
}

fn options(config: &Config, section: Section) -> Result<(OtlpOptions, ResourceOptions)> {
    let resources = ResourceOptions {
        keeps_service: section.keep_identifying_resource_attributes,
        ..ResourceOptions::default()
    };
    let mut options = section.options().context("the section otlp of agent.scrape_config")?;
    for item in config.list(PROMOTE.path) {
        // An attribute's name may have a space, but rarely does.
        let words = item.split_whitespace().filter(|word| *word != item).chain([item.as_str()]);
        options.promote_resource_attributes.extend(words.map(str::to_owned));
    }
    Ok((options, resources))
}

/// Validates the section `otlp` of a `prometheus.yml`.
pub fn check_prometheus_file(text: &str) -> Result<()> {
    yaml::from_str::<File<Section>>(text)?.otlp.unwrap_or_default().options().context("otlp").map(drop)
}

/// The process's options, with those that a tenant overrides.
pub(super) fn of_tenant(
    mut options: OtlpOptions,
    mut resources: ResourceOptions,
    own: &TenantNaming,
) -> (OtlpOptions, ResourceOptions) {
    let by_suffixes = own.otel_metric_suffixes_enabled.map(|adds| options.strategy.with_suffixes(adds));
    options.strategy =
        Strategy::named(&own.otel_translation_strategy).or(by_suffixes).unwrap_or(options.strategy);
    options.promote_resource_attributes.extend_from_slice(&own.promote_otel_resource_attributes);
    for (option, own) in [
        (&mut resources.keeps_service, own.otel_keep_identifying_resource_attributes),
        (&mut options.convert_histograms_to_nhcb, own.otel_convert_histograms_to_nhcb),
        (&mut options.promote_scope, own.otel_promote_scope_metadata),
        (&mut options.label_key_prefix, own.otel_label_name_underscore_sanitization),
        (&mut options.keep_underscore_runs, own.otel_label_name_preserve_multiple_underscores),
    ] {
        *option = own.unwrap_or(*option);
    }
    (options, resources)
}

impl Section {
    fn options(self) -> Result<OtlpOptions> {
        let promotes_all = self.promote_all_resource_attributes;
        ensure!(
            !promotes_all || self.promote_resource_attributes.is_empty(),
            "set only one of promote_all_resource_attributes and promote_resource_attributes"
        );
        ensure!(
            promotes_all || self.ignore_resource_attributes.is_empty(),
            "ignore_resource_attributes needs promote_all_resource_attributes"
        );
        let trimmed = |names: Vec<String>| names.iter().map(|name| name.trim().to_owned()).collect();
        Ok(OtlpOptions {
            strategy: match self.translation_strategy.as_str() {
                "" => Strategy::default(),
                name => {
                    Strategy::named(name).with_context(|| format!("unknown translation_strategy {name:?}"))?
                }
            },
            keep_underscore_runs: self.label_name_preserve_multiple_underscores,
            label_key_prefix: self.label_name_underscore_sanitization,
            promote_resource_attributes: trimmed(self.promote_resource_attributes),
            promote_all_resource_attributes: promotes_all,
            ignore_resource_attributes: trimmed(self.ignore_resource_attributes),
            promote_scope: self.promote_scope_metadata,
            convert_histograms_to_nhcb: self.convert_histograms_to_nhcb,
            type_and_unit_labels: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use sextant_compatibility::{Level, Record};

    use super::*;

    const KEYS: &[Key] = &[PROMOTE, IDENTIFY, Key::new("agent.scrape_config", Kind::Text, "", "")];

    fn load(is_new: bool, identify: &str, file: &str) -> Result<(OtlpOptions, ResourceOptions)> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("prometheus.yml");
        std::fs::write(&path, file)?;
        let compatibility = Compatibility::default();
        compatibility.set(Record::at(if is_new { Level::CURRENT } else { Level::V0_3 }));
        let flags = [
            ("agent.scrape-config", path.to_str().unwrap()),
            ("distributor.otlp-identify-resources", identify),
            ("distributor.otlp-promote-resource-attributes", "own"),
        ];
        let config =
            Config::load(KEYS, None, &flags.map(|(flag, value)| (flag.into(), value.into())), |_| None)?;
        let (options, resources, by_level) = read(&config, &compatibility)?;
        let (options, resources) =
            by_level.as_ref().map_or((&options, resources), |by| by.choose(&options).unwrap());
        Ok((options.clone(), resources))
    }

    #[test]
    fn an_earlier_installation_keeps_its_names_until_it_chooses() {
        let file =
            "global: {}\notlp: {promote_resource_attributes: [a], translation_strategy: NoTranslation}";
        for (is_new, identify, identifies, is_read) in [
            (true, "auto", true, true),
            (true, "false", false, true),
            (false, "auto", false, false),
            (false, "true", true, true),
            (false, "false", false, true),
        ] {
            let (options, resources) = load(is_new, identify, file).unwrap();
            assert_eq!(
                (resources.identifies, options.strategy == Strategy::NoTranslation),
                (identifies, is_read)
            );
            assert_eq!(options.promote_resource_attributes, ["a", "own"][usize::from(!is_read)..]);
        }
    }

    #[test]
    fn an_invalid_section_names_its_key() {
        for file in ["", "otlp:", "scrape_configs: []"] {
            assert!(load(true, "auto", file).is_ok(), "{file}");
        }
        for (key, value) in [
            ("promote_resource_attribute", "[a]"),
            ("promote_resource_attributes", "a,b"),
            ("ignore_resource_attributes", "[a]"),
            ("translation_strategy", "None"),
        ] {
            let error = load(true, "auto", &format!("otlp:\n  {key}: {value}")).unwrap_err();
            assert!(format!("{error:#}").contains(key), "{error:#}");
        }
    }
}
