//! Lists attribute names and values, for completion in query editors.

use std::collections::BTreeSet;

use sextant_traceql::{Attribute, Field, FieldExpr, Intrinsic, Scope, parse_field, parse_partial_filter};

use super::pb;
use crate::{
    call::{Call, Error, Result},
    lookup::typed_text,
    params::{Bounds, DAY},
};

const INTRINSIC_SCOPE: &str = "intrinsic";
const METRICS: Option<pb::MetadataMetrics> = Some(pb::MetadataMetrics {});

/// Which spans to look at, and how much to return.
pub struct Lookup<'a> {
    /// A query that may be incomplete.
    pub query: &'a str,
    pub bounds: Bounds,
    /// Zero is no limit.
    pub limit: usize,
}

impl Lookup<'_> {
    fn filter(&self, call: &Call) -> Option<FieldExpr> {
        call.parse(self.query, parse_partial_filter)
    }

    fn limit(&self) -> Option<usize> {
        Some(self.limit).filter(|limit| *limit > 0)
    }

    fn limited<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().take(self.limit().unwrap_or(usize::MAX)).collect()
    }

    /// The names of all scopes in one list, which has intrinsics only on request.
    pub async fn names(self, call: &Call, scope: &str) -> Result<pb::SearchTagsResponse> {
        let scopes = self.names_by_scope(call, scope).await?.scopes.into_iter();
        let wanted = scopes.filter(|found| found.name != INTRINSIC_SCOPE || scope == INTRINSIC_SCOPE);
        let names: BTreeSet<String> = wanted.flat_map(|found| found.tags).collect();
        Ok(pb::SearchTagsResponse { tag_names: self.limited(names), metrics: METRICS })
    }

    pub async fn names_by_scope(&self, call: &Call, scope: &str) -> Result<pb::SearchTagsV2Response> {
        let (scopes, with_intrinsics) = match (scope, Scope::from_name(scope)) {
            (_, Some(one)) => (vec![one], false),
            ("" | "none" | "all", _) => (Scope::ALL.to_vec(), true),
            (INTRINSIC_SCOPE, _) => (Vec::new(), true),
            _ => {
                let expected = "expected span, resource, event, link, instrumentation or intrinsic";
                return Err(Error::invalid("scope", expected));
            }
        };
        let mut found = Vec::new();
        if !scopes.is_empty() {
            let (filter, range) = (self.filter(call), self.bounds.or_last(DAY));
            let names = call.reader.tag_names(&call.tenants, scopes, filter, range).await?;
            found.extend(names.into_iter().map(|(scope, names)| (scope.as_str(), names)));
        }
        found.extend(with_intrinsics.then(|| (INTRINSIC_SCOPE, intrinsic_names())));
        let scopes = (found.into_iter().filter(|(_, names)| !names.is_empty()))
            .map(|(name, names)| pb::SearchTagsV2Scope { name: name.to_owned(), tags: self.limited(names) })
            .collect();
        Ok(pb::SearchTagsV2Response { scopes, metrics: METRICS })
    }

    /// The values of a tag without a scope, as text.
    pub async fn values(self, call: &Call, tag: &str) -> Result<pb::SearchTagValuesResponse> {
        if tag.is_empty() {
            return Err(Error::bad("the tag has no name"));
        }
        let attribute = || Field::Attribute(Attribute { scope: None, name: tag.to_owned() });
        let field = legacy_intrinsic(tag).map_or_else(attribute, Field::Intrinsic);
        let texts =
            call.texts_up_to(field, self.filter(call), self.bounds.or_last(DAY), self.limit()).await?;
        Ok(pb::SearchTagValuesResponse { tag_values: self.limited(texts), metrics: METRICS })
    }

    /// The values of a TraceQL field, with their types.
    pub async fn typed_values(self, call: &Call, tag: &str) -> Result<pb::SearchTagValuesV2Response> {
        let field = parse_field(tag).map_err(|e| {
            Error::bad(format!("invalid tag \"{tag:.64}\": expected a field such as span.name or .name: {e}"))
        })?;
        let (filter, range) = (self.filter(call), self.bounds.or_last(DAY));
        let values = call.reader.tag_values(&call.tenants, field, filter, range, self.limit()).await?;
        let typed = (values.into_iter().map(typed_text))
            .map(|(kind, value)| pb::TagValue { r#type: kind.to_owned(), value });
        Ok(pb::SearchTagValuesV2Response { tag_values: self.limited(typed), metrics: METRICS })
    }
}

fn intrinsic_names() -> Vec<String> {
    use Intrinsic::{NestedSetLeft, NestedSetParent, NestedSetRight};
    let listed =
        Intrinsic::ALL.iter().filter(|i| !matches!(i, NestedSetLeft | NestedSetRight | NestedSetParent));
    let names: BTreeSet<&str> = listed.flat_map(|i| [Some(i.as_str()), i.short_name()]).flatten().collect();
    names.into_iter().map(str::to_owned).collect()
}

/// The intrinsic that a tag stands for in the calls that predate TraceQL.
pub fn legacy_intrinsic(tag: &str) -> Option<Intrinsic> {
    Some(match tag {
        "name" => Intrinsic::Name,
        "kind" => Intrinsic::Kind,
        "status" | "status.code" => Intrinsic::Status,
        "root.name" => Intrinsic::RootName,
        "root.service.name" => Intrinsic::RootService,
        _ => return None,
    })
}
