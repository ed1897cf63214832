//! A tenant's alerts, silences and configuration, decoded and indexed. It only mirrors the store.

mod inhibition;
mod silence_index;
mod team_setups;

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use foldhash::{HashMap, HashSet};
use prost::Message;
use sextant_alert::AlertCharge;
use sextant_model::Labels;
use sextant_teams::Teams;
use uuid::Uuid;

use self::{
    inhibition::Sources,
    silence_index::{Matches, SilenceIndex},
    team_setups::TeamSetups,
};
use crate::{
    records::{AlertRecord, Key, TeamConfig, Upload, decode},
    setup::Setup,
};

/// The least that a posted alert costs the process. A rule pays for its own alerts.
const POSTED_BYTES: usize = 6 << 10;
/// The store, the history and a notification copy a posted alert's record.
const POSTED_COPIES: usize = 6;

/// Writes and deletions in the store, oldest first.
#[derive(Default)]
pub struct Changes {
    pub entries: Vec<(Key, Option<Bytes>)>,
    /// Keys that are not among the entries are deleted.
    pub is_whole: bool,
}

impl Changes {
    pub fn append(&mut self, later: Self) {
        if later.is_whole {
            *self = later;
        } else {
            self.entries.extend(later.entries);
        }
    }
}

pub struct StoredAlert {
    pub labels: Labels,
    pub record: AlertRecord,
    silences: RefCell<Matches>,
}

pub struct State {
    /// By fingerprint.
    pub alerts: HashMap<u64, Box<StoredAlert>>,
    pub silences: SilenceIndex,
    pub setup: Arc<Setup>,
    /// The alerts that have begun, ended or gone since the dispatcher last looked. `None` without a dispatcher.
    pub news: Option<Vec<u64>>,
    /// No alert expires earlier.
    pub next_expiry: Option<i64>,
    /// The stored upload, and the last that could be loaded.
    upload: Option<(Bytes, Arc<Setup>)>,
    pub teams: TeamSetups,
    sources: Sources,
    /// How many of `alerts` were posted, and what they cost.
    posted: usize,
    posted_bytes: usize,
    charge: AlertCharge,
}

impl State {
    pub fn new(setup: Arc<Setup>, charge: AlertCharge) -> Self {
        Self {
            alerts: HashMap::default(),
            silences: SilenceIndex::default(),
            setup,
            news: None,
            next_expiry: None,
            upload: None,
            teams: TeamSetups::default(),
            sources: Sources::default(),
            posted: 0,
            posted_bytes: 0,
            charge,
        }
    }

    pub fn apply(
        &mut self,
        mut changes: Changes,
        default: Arc<Setup>,
        teams: Arc<Teams>,
        now: i64,
        load: impl Fn(&Upload) -> Option<Setup>,
        load_team: impl Fn(&TeamConfig, &Setup) -> Result<Setup, String>,
    ) {
        if changes.is_whole {
            let present: HashSet<Key> = changes.entries.iter().map(|(key, _)| *key).collect();
            let known = self.alerts.keys().map(|id| Key::Alert(*id));
            let known = known
                .chain(self.silences.ids().map(Key::Silence))
                .chain(self.teams.keys())
                .chain([Key::Config]);
            changes.entries.extend(known.filter(|key| !present.contains(key)).map(|key| (key, None)));
        }
        for (key, value) in changes.entries {
            match key {
                Key::Alert(id) => self.set_alert(id, value.as_ref().and_then(decode)),
                Key::Silence(id) => self.silences.set(id, value.as_ref().and_then(decode), now),
                Key::Config => self.set_upload(value, &load),
                Key::Team(id) => self.teams.set(id, value.as_ref().and_then(decode)),
                Key::Log(_) => {}
            }
        }
        self.charge.set(self.posted_bytes);
        let main = self.upload.as_ref().map_or(default, |(_, setup)| setup.clone());
        let setup = self.teams.merge_into(main, load_team);
        if !Arc::ptr_eq(&setup, &self.setup) || !self.sources.is_for(&teams) {
            self.sources = Sources::new(teams);
            for (id, alert) in &self.alerts {
                self.sources.insert(&setup, *id, alert);
            }
            self.setup = setup;
        }
    }

    pub fn silenced_by(&self, alert: &StoredAlert, now: i64) -> Vec<Uuid> {
        self.silences.muting(&alert.labels, &mut alert.silences.borrow_mut(), now)
    }

    pub fn is_silenced(&self, alert: &StoredAlert, now: i64) -> bool {
        self.silences.mutes(&alert.labels, &mut alert.silences.borrow_mut(), now)
    }

    /// The most silences with which [`Self::is_silenced`] must still compare the alert.
    pub fn comparisons(&self, alert: &StoredAlert, now: i64) -> usize {
        self.silences.comparisons(&alert.labels, &alert.silences.borrow(), now)
    }

    /// The number of alerts up to which memory has room for posted ones.
    pub fn fitting_alerts(&self) -> usize {
        let alert_bytes = self.posted_bytes.checked_div(self.posted).unwrap_or(POSTED_BYTES);
        self.alerts.len() - self.posted + self.charge.alerts_max(alert_bytes, 0)
    }

    /// Its alerts and silences.
    pub fn items(&self) -> usize {
        self.alerts.len() + self.silences.ids().len()
    }

    /// The fingerprint of a firing alert that inhibits this one.
    pub fn inhibited_by(&self, alert: &StoredAlert) -> Option<u64> {
        self.sources.of(&self.setup, alert, false).next()
    }

    /// Whether an alert that is resolved by now inhibited this one during its episode.
    pub fn was_inhibited(&self, alert: &StoredAlert) -> bool {
        let sources = self.sources.of(&self.setup, alert, true);
        sources
            .filter_map(|id| self.alerts.get(&id))
            .any(|source| source.record.updated_at > alert.record.since)
    }

    fn set_upload(&mut self, value: Option<Bytes>, load: impl Fn(&Upload) -> Option<Setup>) {
        let old = self.upload.take();
        let Some(value) = value else { return };
        let is_known = old.as_ref().is_some_and(|(known, _)| *known == value);
        let loaded = if is_known { None } else { decode(&value).and_then(|upload| load(&upload)) };
        // The operator's receivers must not get the alerts of a tenant that has its own.
        let last_good = || old.map_or_else(|| Arc::new(Setup::silent()), |(_, setup)| setup);
        self.upload = Some((value, loaded.map_or_else(last_good, Arc::new)));
    }

    fn set_alert(&mut self, id: u64, record: Option<AlertRecord>) {
        let new =
            record.and_then(|record| Some((Labels::from_canonical(record.labels.clone()).ok()?, record)));
        if let Some(bytes) = self.alerts.get(&id).and_then(|old| posted_cost(&old.record)) {
            self.posted -= 1;
            self.posted_bytes -= bytes;
        }
        if let Some(bytes) = new.as_ref().and_then(|(_, record)| posted_cost(record)) {
            self.posted += 1;
            self.posted_bytes += bytes;
        }
        if let Some(expiry) = new.as_ref().and_then(|(_, record)| record.expires_at()) {
            self.next_expiry = Some(self.next_expiry.map_or(expiry, |next| next.min(expiry)));
        }
        if let (Some(known), Some((labels, record))) = (self.alerts.get_mut(&id), &new)
            && (known.record.since, known.record.is_resolved) == (record.since, record.is_resolved)
            && known.record.owner == record.owner
        {
            // The labels are equal, but the old ones would keep the old value in memory.
            (known.labels, known.record) = (labels.clone(), record.clone());
            return;
        }
        if let Some(old) = self.alerts.remove(&id) {
            self.sources.remove(&self.setup, id, &old);
        }
        if let Some((labels, record)) = new {
            let alert = StoredAlert { labels, record, silences: RefCell::default() };
            self.sources.insert(&self.setup, id, &alert);
            self.alerts.insert(id, Box::new(alert));
        }
        if let Some(news) = &mut self.news {
            news.push(id);
        }
    }
}

fn posted_cost(record: &AlertRecord) -> Option<usize> {
    record.is_posted.then(|| POSTED_BYTES.max(POSTED_COPIES * record.encoded_len()))
}
