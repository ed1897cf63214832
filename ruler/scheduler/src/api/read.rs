//! `/rules`, `/alerts` and `/alertmanagers`, as in Prometheus.

use std::collections::{BTreeMap, HashMap};

use axum::{
    Extension, Router,
    extract::{RawQuery, State},
    response::Response,
    routing::get,
};
use bytes::Bytes;
use prost::Message;
use serde::{Serialize, Serializer, ser::Error};
use serde_json::{Number, json};
use sextant_alert::{Annotations, history, remove_findings, rfc3339, scope};
use sextant_model::{ErrorClass, Scope, ScopedTenant, TenantId};
use sextant_proto::QueryLanguage;
use sextant_rules::{Rule, RuleGroup, RuleId, RuleKind, language_name};
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Params, Tenants, error, listing_permit};
use sextant_teams::Owner;

use super::{
    filter::Filter,
    objects,
    visibility::{Visibility, has_origin},
};
use crate::{
    Catalog, StoredGroup, group,
    keys::{self, ACTIVE, ALERTMANAGERS, GROUP},
    messages::{ActiveAlert, Alertmanagers, Definition, Status},
};

/// The label of an alert's tenant if a request names several.
const TENANT_LABEL: &str = "__tenant_id__";

type Map = BTreeMap<String, String>;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    groups: Vec<GroupView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_next_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupView {
    name: String,
    file: String,
    rules: Vec<RuleView>,
    interval: Number,
    limit: usize,
    evaluation_time: Number,
    last_evaluation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Scope>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    teams: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RuleView {
    name: String,
    query: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    language: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Map>,
    #[serde(flatten)]
    alerting: Option<AlertingView>,
    health: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    last_error: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    evaluation_time: Number,
    last_evaluation: String,
    r#type: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AlertingView {
    state: &'static str,
    duration: Number,
    keep_firing_for: Number,
    annotations: Map,
    alerts: Option<Vec<AlertView>>,
}

/// An alert that stays encoded until it is written.
struct AlertView {
    stored: Bytes,
    tenant: Option<String>,
    state: &'static str,
    value: f64,
    has_findings: bool,
}

impl Serialize for AlertView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut alert = ActiveAlert::decode(self.stored.clone()).map_err(S::Error::custom)?;
        if !self.has_findings {
            remove_findings(&mut alert.context);
        }
        let labels = alert.labels();
        let labels = labels.iter().chain(self.tenant.as_deref().map(|tenant| (TENANT_LABEL, tenant)));
        let shown = ShownAlert {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            annotations: alert.all_annotations(),
            state: self.state,
            active_at: rfc3339(Some(alert.active_at)),
            keep_firing_since: alert.keep_firing_since.map(|since| rfc3339(Some(since))),
            value: scientific(self.value),
        };
        shown.serialize(serializer)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownAlert {
    labels: Map,
    annotations: Annotations,
    state: &'static str,
    active_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_firing_since: Option<String>,
    value: String,
}

#[derive(Serialize)]
struct Success<T> {
    status: &'static str,
    data: T,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// What a user's rule does to a built-in one. It continues "This rule".
pub(crate) type ReplacementWarning = fn(&Rule) -> Option<&'static str>;

#[derive(Clone)]
struct Source {
    catalog: Catalog,
    default_interval: i64,
    replacement_warning: ReplacementWarning,
}

/// One request.
struct Reader {
    source: Source,
    tenants: Vec<ScopedTenant>,
}

pub(crate) fn read_routes(
    catalog: Catalog,
    default_interval: i64,
    replacement_warning: ReplacementWarning,
) -> Router {
    let route = |respond: fn(&Reader, Params) -> Result<Response, BadParameter>| {
        get(move |State(source): State<Source>, Extension(Tenants(tenants)), RawQuery(query)| async move {
            if let Err(failure) = source.catalog.store.sync().await {
                return error(failure.class(), &failure.to_string());
            }
            let permit = listing_permit().await;
            let respond = move || {
                let _permit = permit;
                respond(&Reader { source, tenants }, Params::parse(query.as_deref(), b""))
            };
            match tokio::task::spawn_blocking(respond).await {
                Ok(Ok(response)) => response,
                Ok(Err(bad)) => error(ErrorClass::BadRequest, &bad.0),
                Err(failure) => error(ErrorClass::Internal, &failure.to_string()),
            }
        })
    };
    Router::new()
        .mount(routes::RULES, route(|reader, params| reader.rules(&Filter::parse(params)?)))
        .mount(routes::RULE_OBJECTS, route(|reader, _| Ok(reader.objects())))
        .mount(routes::ALERTS, route(|reader, params| Ok(reader.alerts(&params.all("language[]")))))
        .mount(routes::ALERTMANAGERS, route(|reader, _| Ok(reader.alertmanagers())))
        .with_state(Source { catalog, default_interval, replacement_warning })
}

fn success(data: impl Serialize, warnings: Vec<String>) -> Response {
    sextant_server::json(&Success { status: "success", data, warnings })
        .unwrap_or_else(|e| error(e.class, &e.reason))
}

/// Whole seconds have no fraction, for clients that expect an integer.
fn number(seconds: f64) -> Number {
    Number::from_f64(seconds).filter(|_| seconds.fract() != 0.0).unwrap_or_else(|| (seconds as i64).into())
}

fn seconds(milliseconds: i64) -> Number {
    number(milliseconds as f64 / 1000.0)
}

/// As Go's format `e`, such as `1.5e+01`.
fn scientific(value: f64) -> String {
    match format!("{value:e}").split_once('e') {
        Some((digits, exponent)) => format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or(0)),
        None => sextant_promql::format_float(value),
    }
}

/// The token that Prometheus has for a group, unless `repeats` earlier groups have the same names.
fn token(stored: &StoredGroup, repeats: usize) -> String {
    let text = format!("{};{}{}", stored.namespace, stored.group.name, "\0".repeat(repeats));
    hex::encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()))
}

/// The stored state of a group, as far as the caller may see it.
struct GroupState {
    visibility: Visibility,
    status: Status,
    alerts: HashMap<RuleId, Vec<AlertView>>,
}

impl Reader {
    /// Ordered by namespace and name.
    fn groups(&self) -> Vec<(&ScopedTenant, StoredGroup)> {
        let mut groups = Vec::from_iter(self.tenants.iter().flat_map(|tenant| {
            self.source.catalog.groups(tenant).into_iter().map(move |group| (tenant, group))
        }));
        groups.sort_by(|(_, a), (_, b)| (&a.namespace, &a.group.name).cmp(&(&b.namespace, &b.group.name)));
        groups
    }

    fn state(&self, caller: &ScopedTenant, group: &StoredGroup) -> GroupState {
        let id = group.id(caller);
        let (mut status, stored, visibility): (Status, Vec<_>, _) = {
            let table = self.source.catalog.store.view();
            let stored = table.scan(&id.key(ACTIVE)).map(|(_, value)| value.clone()).collect();
            (
                id.status(&table).unwrap_or_default(),
                stored,
                Visibility::of(group, caller, &self.source.catalog.teams.of(caller), &table),
            )
        };
        let Visibility { has_errors, has_findings, .. } = visibility;
        for rule in status.rules.iter_mut().filter(|rule| !has_errors && !rule.error.is_empty()) {
            rule.error = "the error is hidden, since the rule reads data outside your scope".to_owned();
        }
        let view = |stored: Bytes| {
            let alert = ActiveAlert::decode(stored.clone()).ok()?;
            let labels = Some(alert.labels()).filter(|labels| scope::contains(caller.scope(), labels))?;
            let state = if alert.fired_at.is_some() { history::FIRING } else { history::PENDING };
            let (tenant, value) = (self.tenant_name(&id.tenant), alert.latest_value(&status));
            Some((labels, alert.rule, AlertView { stored, tenant, state, value, has_findings }))
        };
        let mut views: Vec<_> = stored.into_iter().filter_map(view).collect();
        views.sort_by(|a, b| a.0.cmp(&b.0));
        let mut alerts = HashMap::<_, Vec<_>>::new();
        views.into_iter().for_each(|(_, rule, view)| alerts.entry(rule).or_default().push(view));
        GroupState { visibility, status, alerts }
    }

    fn tenant_name(&self, tenant: &TenantId) -> Option<String> {
        (self.tenants.len() > 1).then(|| tenant.to_string())
    }

    fn rules(&self, filter: &Filter) -> Result<Response, BadParameter> {
        let groups = self.groups();
        let namesakes =
            groups.chunk_by(|(_, a), (_, b)| a.namespace == b.namespace && a.group.name == b.group.name);
        let mut rest = namesakes.flat_map(|groups| groups.iter().enumerate()).peekable();
        if let Some(first) = &filter.token {
            while rest.next_if(|(repeats, (_, stored))| token(stored, *repeats) != *first).is_some() {}
            if rest.peek().is_none() {
                let reason = format!("invalid group_next_token '{first}'. were rule groups changed?");
                return Err(BadParameter::invalid("group_next_token", reason));
            }
        }
        let mut page = Page { groups: Vec::new(), group_next_token: None };
        for (repeats, (tenant, stored)) in rest.filter(|(_, (_, stored))| filter.has_group(stored)) {
            let view = self.group(tenant, stored, filter);
            if view.rules.is_empty() {
                continue;
            }
            if Some(page.groups.len()) == filter.group_limit {
                page.group_next_token = Some(token(stored, repeats));
                break;
            }
            page.groups.push(view);
        }
        let origins = self.tenants.iter().flat_map(|tenant| {
            let all = self.source.catalog.origins(tenant).into_iter();
            all.filter(move |(source, origin)| has_origin(tenant, *source, &origin.name))
        });
        let failed = origins.filter(|(_, origin)| !origin.error.is_empty() && filter.has_file(&origin.name));
        Ok(success(page, failed.map(|(_, origin)| origin.error).collect()))
    }

    fn group(&self, tenant: &ScopedTenant, stored: &StoredGroup, filter: &Filter) -> GroupView {
        let StoredGroup { source, namespace, group } = stored;
        let (id, mut state) = (stored.id(tenant), self.state(tenant, stored));
        let may_replace = *source != crate::Source::Builtin && {
            let (table, builtin) = (
                self.source.catalog.store.view(),
                keys::source_prefix(tenant, GROUP, crate::Source::Builtin),
            );
            table.scan(&builtin).next().is_some()
                && id.ownership(&table).is_some_and(|of| of.owner.is_empty())
        };
        let rules = group.rules.iter().zip(group.rule_ids()).filter_map(|(rule, id)| {
            let labels = group.labels_of(rule);
            let is_visible = state.visibility.has_all_rules || state.alerts.contains_key(&id);
            (is_visible && filter.has_rule(rule, &labels)).then(|| {
                let mut view = rule_view(group, rule, id, labels, &mut state, filter);
                let replaced = may_replace.then(|| (self.source.replacement_warning)(rule)).flatten();
                view.warning = view.warning.or(replaced.map(|warning| format!("This rule {warning}.")));
                view
            })
        });
        let has_outcome =
            |rule: &RuleView| filter.has_outcome(rule.alerting.as_ref().map(|a| a.state), rule.health);
        let rules = rules.filter(has_outcome).collect();
        // The ruler's default may differ from this process's.
        let definition: Option<Definition> = keys::read(&self.source.catalog.store.view(), &id.key(GROUP));
        let defaults =
            [state.status.interval, definition.map_or(0, |definition| definition.default_interval)];
        let default =
            defaults.into_iter().find(|interval| *interval > 0).unwrap_or(self.source.default_interval);
        GroupView {
            name: group.name.clone(),
            file: namespace.clone(),
            rules,
            interval: seconds(group::interval(
                group,
                *source,
                default,
                &self.source.catalog.limits.of(tenant),
            )),
            limit: group.limit,
            evaluation_time: number(state.status.seconds),
            last_evaluation: rfc3339(Some(state.status.time).filter(|time| *time != 0)),
            tenant: self.tenant_name(tenant),
            owner: state.visibility.owner.as_ref().and_then(Owner::scope).cloned(),
            teams: state.visibility.owner.as_ref().map(Owner::names).unwrap_or_default(),
        }
    }

    fn alerts(&self, languages: &[&str]) -> Response {
        let mut alerts = Vec::new();
        for (tenant, stored) in self.groups() {
            let (group, mut state) = (&stored.group, self.state(tenant, &stored));
            for (rule, id) in group.rules.iter().zip(group.rule_ids()) {
                if languages.is_empty() || languages.contains(&language_name(rule.language)) {
                    alerts.extend(state.alerts.remove(&id).unwrap_or_default());
                }
            }
        }
        success(BTreeMap::from([("alerts", alerts)]), Vec::new())
    }

    fn objects(&self) -> Response {
        let all = self.tenants.iter().flat_map(|tenant| objects::statuses(&self.source.catalog, tenant));
        success(Vec::from_iter(all), Vec::new())
    }

    fn alertmanagers(&self) -> Response {
        let stored: Alertmanagers =
            keys::read(&self.source.catalog.store.view(), ALERTMANAGERS).unwrap_or_default();
        let is_shown =
            |owner: &str| owner.is_empty() || self.tenants.iter().any(|tenant| tenant.as_str() == owner);
        let urls = |is_dropped| -> Vec<_> {
            let shown =
                stored.items.iter().filter(|item| item.is_dropped == is_dropped && is_shown(&item.tenant));
            shown.map(|item| json!({ "url": item.url })).collect()
        };
        success(json!({ "activeAlertmanagers": urls(false), "droppedAlertmanagers": urls(true) }), Vec::new())
    }
}

fn rule_view(
    group: &RuleGroup,
    rule: &Rule,
    id: RuleId,
    labels: Map,
    state: &mut GroupState,
    filter: &Filter,
) -> RuleView {
    let alerting = (rule.kind == RuleKind::Alerting).then(|| {
        let alerts = state.alerts.remove(&id).unwrap_or_default();
        let has = |state: &&str| alerts.iter().any(|alert| alert.state == *state);
        AlertingView {
            state: [history::FIRING, history::PENDING].into_iter().find(has).unwrap_or(history::INACTIVE),
            duration: seconds(rule.hold),
            keep_firing_for: seconds(rule.keep_firing_for),
            annotations: rule.annotations.clone(),
            alerts: (!filter.excludes_alerts).then_some(alerts),
        }
    });
    let is_promql = rule.language == QueryLanguage::PromQl;
    let parsed = is_promql.then(|| sextant_promql::parse_expr(&rule.expr).ok()).flatten();
    let status = state.status.rules.iter().find(|status| status.id == id);
    let error = match state.visibility.owner.as_ref().is_some_and(Owner::is_suspended) {
        true => Some(sextant_alert::owner::SUSPENDED),
        false => status.map(|status| &*status.error),
    };
    let remark = status
        .map(|status| &*status.remark)
        .filter(|remark| !remark.is_empty() && state.visibility.has_errors);
    RuleView {
        name: rule.name.clone(),
        query: parsed.map_or_else(|| rule.expr.trim().to_owned(), |expr| expr.to_string()),
        language: (!is_promql).then(|| language_name(rule.language)),
        labels: (alerting.is_some() || !labels.is_empty()).then_some(labels),
        health: error.map_or("unknown", |error| if error.is_empty() { "ok" } else { "err" }),
        last_error: error.unwrap_or_default().to_owned(),
        warning: remark.or(group.warning(rule)).map(|warning| format!("This rule {warning}.")),
        evaluation_time: number(status.map_or(0.0, |status| status.seconds)),
        last_evaluation: rfc3339(status.map(|_| state.status.time)),
        r#type: if alerting.is_some() { "alerting" } else { "recording" },
        alerting,
    }
}
