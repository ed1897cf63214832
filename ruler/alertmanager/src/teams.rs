//! Loads the configurations of teams, which AlertmanagerConfig objects also become.
//!
//! Each routes and inhibits only its owner's alerts, and never takes one from the tenant's routes. It inherits the tenant's grouping,
//! timers and templates. It inherits `global` only if the operator allows that, since it could send those credentials anywhere.

pub mod destinations;
mod review;

use std::{sync::Arc, time::Duration};

use prost::Message;
use serde_json::Value;
use sextant_alert::owner;
use sextant_alert_receivers::{AddressPolicy, Courier, Trust};
use sextant_alert_routing::{Config, Parent};
use sextant_alert_templates::Templates;
use sextant_config::yaml;
use sextant_kubernetes::Verdict;
use sextant_model::Scope;
use sextant_teams::{Directory, Owner};
use xxhash_rust::xxh3::xxh3_64;

use self::destinations::Addresses;
use crate::{
    records::{Key, TeamConfig, Upload},
    setup::{SILENT, Setup},
};

/// How the name of an object's configuration starts.
pub const OBJECT_PREFIX: &str = "kubernetes/";
pub const BYTES_MAX: usize = 256 << 10;
/// All teams share their tenant's dispatcher, and each flush may commit.
const GROUP_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct TeamLoader {
    pub directory: Directory,
    pub courier: Courier,
    pub policy: AddressPolicy,
    pub shares_global: bool,
    pub allows_private_networks: bool,
    /// Whether rules send their alerts only to an external Alertmanager.
    pub is_bypassed: bool,
}

/// What a ruler with these settings makes of a converted AlertmanagerConfig object. `main` is the tenant's `alertmanager.yml`, whose
/// template files are not read.
pub fn judge_team_config(settings: &sextant_config::Config, text: &str, main: Option<&str>) -> Verdict {
    let judge = || {
        let loader = TeamLoader::new(settings)?;
        let main =
            Config::parse(main.unwrap_or(SILENT)).map_err(|e| format!("the tenant's configuration: {e}"))?;
        let main = Setup::new(main, Templates::default(), &Trust::Tenant, &loader.courier);
        loader.admit(&TeamConfig::of_object(String::new(), "", text.to_owned()), &main, &Addresses::new())
    };
    judge().map_or_else(Verdict::rejected, |(_, verdict)| verdict)
}

impl TeamConfig {
    /// `path` is `CLUSTER/NAMESPACE/NAME`.
    pub fn of_object(owner: String, path: &str, config: String) -> Self {
        Self {
            owner,
            name: format!("{OBJECT_PREFIX}{path}"),
            upload: Some(Upload { config, ..Upload::default() }),
            ..Self::default()
        }
    }

    pub fn is_object(&self) -> bool {
        self.name.starts_with(OBJECT_PREFIX)
    }

    /// The configuration without types. It is null if the text is invalid or too large.
    pub fn file(&self) -> Value {
        let upload = self.upload.as_ref().filter(|upload| upload.config.len() <= BYTES_MAX);
        upload.and_then(|upload| yaml::from_str(&upload.config).ok()).unwrap_or_default()
    }

    pub fn scope(&self) -> Option<Scope> {
        owner::decode(&self.owner)
    }

    pub fn stored_owner(&self) -> Owner {
        owner::stored(&self.owner, &self.claim)
    }

    /// It keeps its key.
    pub fn owned_by(self, new: &Owner) -> Self {
        let owner = owner::encode(new.scope());
        let owner_id = if owner == self.id() { String::new() } else { self.id().to_owned() };
        Self { owner, owner_id, claim: new.claim(), ..self }
    }

    pub fn id(&self) -> &str {
        if self.owner_id.is_empty() { &self.owner } else { &self.owner_id }
    }

    /// An object keeps its key if its owner changes.
    pub fn key(&self) -> Key {
        let owner = if self.is_object() { "" } else { self.id() };
        Key::Team(xxh3_64(format!("{owner}\0{}", self.name).as_bytes()))
    }
}

impl TeamLoader {
    pub fn new(settings: &sextant_config::Config) -> Result<Self, String> {
        let [allowed, blocked] =
            ["alertmanager.allowed_networks", "alertmanager.blocked_networks"].map(|key| settings.list(key));
        let policy = AddressPolicy::new(&allowed, &blocked)?;
        Ok(Self {
            directory: Directory::default(),
            courier: Courier::new(policy.clone()),
            policy,
            shares_global: settings.flag("alertmanager.share_global"),
            allows_private_networks: !allowed.is_empty(),
            is_bypassed: settings
                .flags()
                .any(|(flag, value)| flag == "ruler.alertmanager-url" && !value.is_empty())
                && settings.optional("alertmanager.config_file").is_none(),
        })
    }

    /// Loads a stored configuration. An address that the operator has forbidden since fails at each attempt.
    pub fn load(&self, team: &TeamConfig, main: &Setup) -> Result<Setup, String> {
        self.compile(team, main, None)
    }

    /// Validates a new configuration.
    pub fn admit(
        &self,
        team: &TeamConfig,
        main: &Setup,
        addresses: &Addresses,
    ) -> Result<(Setup, Verdict), String> {
        let bytes = team.encoded_len();
        if bytes > BYTES_MAX {
            return Err(format!(
                "the configuration has {bytes} bytes; the limit for a team's is {BYTES_MAX}"
            ));
        }
        let setup = self.compile(team, main, Some(&self.courier))?;
        // An empty file, as a failed export leaves it, must not replace working receivers.
        if setup.config.route.receiver.is_empty()
            && setup.config.inhibit_rules.is_empty()
            && !team.is_object()
        {
            return Err("route is missing".to_owned());
        }
        let least = GROUP_INTERVAL_MIN.min(main.config.route.group_interval);
        if setup.config.route.all().iter().any(|route| route.group_interval < least) {
            return Err(format!("route: a team's group_interval must be at least {least:?}"));
        }
        let verdict = review::review(self, team, &setup, main, addresses);
        Ok((setup, verdict))
    }

    fn compile(&self, team: &TeamConfig, main: &Setup, admitting: Option<&Courier>) -> Result<Setup, String> {
        let upload = team.upload.as_ref().ok_or("the configuration is missing")?;
        let global = self.shares_global.then_some(&main.config.global);
        let parent = Parent::new(&main.config.route, global, team.id(), &team.name);
        let config = Config::parse_child(&upload.config, &parent, admitting).map_err(|mut error| {
            // Nobody sees the text that an object was converted to.
            error.place.line.take_if(|_| team.is_object());
            let shared = Parent::new(&main.config.route, Some(&main.config.global), team.id(), &team.name);
            match Config::parse_child(&upload.config, &shared, admitting) {
                Ok(_) => {
                    format!("{error}; the tenant's `global` applies only with alertmanager.share_global")
                }
                Err(_) => error.to_string(),
            }
        })?;
        let templates = match &upload.template_files {
            files if files.is_empty() => main.templates.clone(),
            files => Arc::new(Templates::parse(files).map_err(|error| error.to_string())?),
        };
        Ok(Setup::of_team(team, config, templates, &self.courier))
    }
}
