//! Lists the queries of the rules, to find the metrics that they use.

use sextant_kv::KvError;
use sextant_model::ScopedTenant;
use sextant_proto::QueryLanguage;
use sextant_rules::{Rule, RuleGroup};

use super::visibility::Visibility;
use crate::Catalog;

impl Catalog {
    /// The PromQL and SQL of a caller's rules, and of those that read the whole tenant, which the caller must not be shown.
    pub async fn metric_queries(&self, caller: &ScopedTenant) -> Result<Vec<String>, KvError> {
        let is_about_metrics =
            |rule: &Rule| matches!(rule.language, QueryLanguage::PromQl | QueryLanguage::Sql);
        self.texts_of_groups(caller, &|group| {
            group.rules.iter().filter(|rule| is_about_metrics(rule)).map(|rule| rule.expr.clone()).collect()
        })
        .await
    }

    /// The labels and annotations of the same groups. Their templates can run queries too.
    pub async fn rule_templates(&self, caller: &ScopedTenant) -> Result<Vec<String>, KvError> {
        self.texts_of_groups(caller, &|group| {
            let of_rules =
                group.rules.iter().flat_map(|rule| rule.labels.values().chain(rule.annotations.values()));
            group.labels.values().chain(of_rules).cloned().collect()
        })
        .await
    }

    async fn texts_of_groups(
        &self,
        caller: &ScopedTenant,
        texts: &(dyn Fn(&RuleGroup) -> Vec<String> + Sync),
    ) -> Result<Vec<String>, KvError> {
        self.store.sync().await?;
        let (mut groups, unscoped) = (self.groups(caller), self.unscoped_groups(caller));
        let table = self.store.view();
        groups.retain(|stored| Visibility::of(stored, caller, &self.teams.of(caller), &table).has_all_rules);
        Ok(groups.iter().chain(&unscoped).flat_map(|stored| texts(&stored.group)).collect())
    }
}
