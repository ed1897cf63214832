//! The policies of earlier releases. 0.4.0 has a record for each tenant and signal, with the settings in force and those that have vanished.

use futures::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt, path::Path};
use serde::Deserialize;
use serde_json::{Value, json};
use sextant_limits::{LimitDuration, Limits};
use sextant_model::{TenantId, clock::latest_ms};
use sextant_storage::{Result, StorageError, paths};
use sextant_tables::Signal;

use super::{
    read,
    record::{Earlier, History, Record},
};
use crate::{
    policy::{Periods, Policy, Selector},
    volume::Stored,
};

/// How long that release applies a vanished setting.
const HOLD_MS: i64 = 7 * 86_400_000;
/// Compactors leave expired rows for up to a tenth of the period, and the upgrade takes some time too.
const OVERDUE_DIVISOR: i64 = 8;

#[derive(Deserialize)]
struct Settings {
    current: Vec<Setting>,
    /// Each with the time at which it was first missed.
    missing: Vec<(Setting, i64)>,
}

#[derive(Deserialize)]
struct Setting {
    target: Target,
    period: LimitDuration,
    /// `omission` marks a default rule that the tenant did not have.
    origin: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Target {
    Rows,
    Rollup5m,
    Rollup1h,
    Selector(Selector),
}

impl Setting {
    /// A rule goes before the others.
    fn apply(self, periods: &mut Periods) {
        match self.target {
            Target::Rows => periods.rows = self.period,
            Target::Rollup5m => periods.rollup_5m = self.period,
            Target::Rollup1h => periods.rollup_1h = self.period,
            Target::Selector(selector) => periods.rules.insert(0, (selector, self.period)),
        }
    }
}

/// The policies that those records prove. All others are unknown.
pub(super) async fn import(store: &dyn ObjectStore) -> Result<Record> {
    let (mut record, prefix) = (Record::default(), Path::from("retention"));
    let listed = store.list(Some(&prefix)).map_ok(|object| object.location).try_collect::<Vec<_>>().await;
    for path in listed.map_err(|error| StorageError::store("list", prefix.as_ref(), error))? {
        let signal = path.filename().and_then(|name| Signal::named(name.strip_suffix(".json")?));
        let Some((tenant, signal)) = paths::tenant_of(&path).zip(signal) else { continue };
        let Some(Ok(Settings { current, missing })) = read(store, &path).await? else { continue };
        let mut history = History::<Periods>::default();
        for setting in current.into_iter().rev().filter(|setting| setting.origin != "omission") {
            setting.apply(&mut history.current);
        }
        for (setting, since_ms) in missing {
            let mut policy = history.current.clone();
            setting.apply(&mut policy);
            history.earlier.push(Earlier { policy, until_ms: since_ms.saturating_add(HOLD_MS) });
        }
        record.set(&tenant, signal, history);
    }
    Ok(record)
}

/// Releases before 0.4.0 recorded nothing, but applied a period at once. So one that the blocks already obey counts as in force.
/// Otherwise each such upgrade would store another week, which may fill its volume.
pub(super) fn infer(all: &[Stored], file: &Limits) -> Record {
    let (mut record, now_ms) = (Record::default(), latest_ms());
    for Stored { tenant, signal, manifest } in all {
        let mut periods = Periods::of(file, Some(tenant), *signal);
        let tiers = Policy::new(*signal, &periods).rollups;
        let mut blocks = manifest.blocks.iter().filter(|block| !block.is_baseline() && !block.is_id_index());
        let is_obeyed = blocks.all(|block| {
            let age_ms = now_ms.saturating_sub(block.min_t);
            tiers
                .resolution_period_ms(block)
                .is_none_or(|ms| age_ms <= ms.saturating_add(ms / OVERDUE_DIVISOR))
        });
        if is_obeyed && !manifest.blocks.is_empty() {
            // The blocks' times prove only the longest period.
            if !periods.rules.is_empty() {
                periods = Periods { rows: LimitDuration::from_ms(tiers.longest_ms()), ..Periods::default() };
            }
            record.set(tenant, *signal, History::only(periods));
        }
    }
    record
}

/// Makes compactors of 0.4.0 keep all rows for `period`, as if such a rule had vanished. They would apply a shorter one at once.
pub(crate) async fn restrain(
    store: &dyn ObjectStore,
    tenant: &TenantId,
    signal: Signal,
    period: LimitDuration,
    until_ms: i64,
) -> Result<()> {
    let path = paths::retention(tenant, signal.name());
    let stored: Value = read(store, &path).await?.and_then(Result::ok).unwrap_or_default();
    let [current, mut missing] =
        ["current", "missing"].map(|key| stored[key].as_array().cloned().unwrap_or_default());
    let rule = json!({"target": {"selector": []}, "period": period, "origin": "override"});
    missing.retain(|entry| entry[0] != rule);
    missing.push(json!([rule, until_ms.saturating_sub(HOLD_MS)]));
    let json = json!({"current": current, "missing": missing}).to_string();
    store
        .put(&path, json.into())
        .await
        .map(drop)
        .map_err(|error| StorageError::store("put", path.as_ref(), error))
}
