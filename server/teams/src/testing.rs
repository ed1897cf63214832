//! A credentials file for the tests of other crates.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use sextant_model::{Scope, ScopedTenant, TenantId};
use sextant_security::{Authenticator, Right};

use crate::{Directory, scopes};

pub struct TeamFile {
    path: PathBuf,
    pub authenticator: Authenticator,
    pub directory: Directory,
}

impl TeamFile {
    /// `teams` is as for [`Self::set`].
    pub fn new(directory: &Path, teams: &str) -> Self {
        let path = directory.join("auth.yaml");
        write(&path, entries(teams));
        let authenticator = Authenticator::open(path.clone(), Default::default()).expect("a valid file");
        Self { path, directory: Directory::new(authenticator.clone()), authenticator }
    }

    /// Takes teams with all permissions, such as `shop=/cart,eu/shop bank`. One without a scope selects by the label `team`.
    pub fn set(&self, teams: &str) {
        self.set_entries(entries(teams));
    }

    /// Takes credentials without their tokens and tenants.
    pub fn set_entries(&self, entries: Vec<Value>) {
        write(&self.path, entries);
        self.authenticator.reload().expect("a file").reload().expect("a valid file");
    }

    /// Takes the label `team` of namespaces in the cluster `eu`, such as `cart=shop`.
    pub fn label(&self, namespaces: Option<&str>) {
        let labels = namespaces.map(|text| {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs
                .map(|(name, team)| (("eu".into(), name.into()), [("team".into(), team.into())].into()))
                .collect()
        });
        self.authenticator.namespaces().expect("a file").set(&TenantId::anonymous(), labels.as_ref());
    }

    /// A member of these teams, which are separated by spaces.
    pub fn member(&self, names: &str) -> ScopedTenant {
        let (tenant, teams) = (TenantId::anonymous(), self.directory.of(&TenantId::anonymous()));
        let scope = scopes::union(names.split(' ').filter_map(|name| teams.scope(name, Right::Admin)));
        ScopedTenant::of_owner(&tenant, Some(scope)).with_teams(names.split(' '))
    }
}

fn entries(teams: &str) -> Vec<Value> {
    let entry = |text: &str| {
        let (name, scope) = match text.split_once('=') {
            Some((name, scope)) => (name, json!(scope.parse::<Scope>().expect("a valid scope"))),
            None => (text, json!([{"namespace_labels": {"team": text}}])),
        };
        json!({"name": name, "scope": scope, "rights": ["read", "write", "admin"]})
    };
    teams.split_whitespace().map(entry).collect()
}

fn write(path: &Path, mut entries: Vec<Value>) {
    entries.push(json!({"name": "agent", "scope": [{"cluster": "eu"}], "rights": ["write"]}));
    for (index, entry) in entries.iter_mut().enumerate() {
        entry["token_sha256"] = format!("{index:064x}").into();
        entry["tenants"] = "*".into();
    }
    std::fs::write(path, json!({"credentials": entries}).to_string()).expect("a writable directory");
}
