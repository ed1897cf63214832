//! Verifies blocks, and drops damaged ones: `/api/v1/admin/blocks/…`. It never drops an intact block.

use std::time::{Duration, Instant};

use axum::{
    Json, Router,
    extract::{RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use futures::future::try_join_all;
use serde_json::{Value, json};
use sextant_model::{ErrorClass, TenantId};
use sextant_security::routes::{self, Mount};
use sextant_server::{Params, error};
use sextant_storage::{BlockId, BlockMeta, BlockName, DamagedBlock, StorageError, VerifyDepth, paths};
use sextant_tables::Signal;

use super::Admin;

/// A response ends after this time or this many blocks, and says where to continue. So no proxy has to wait for a whole bucket.
const PAGE_TIME: Duration = Duration::from_secs(10);
const PAGE_BLOCKS: usize = 1000;
const BLOCKS_AT_ONCE: usize = 8;

pub fn routes(admin: Admin) -> Router {
    Router::new().mount(routes::VERIFY_BLOCKS, verify).mount(routes::DROP_BLOCK, drop_block).with_state(admin)
}

struct Failure(ErrorClass, String);

impl From<StorageError> for Failure {
    fn from(e: StorageError) -> Self {
        Self(e.class(), e.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        error(self.0, &self.1)
    }
}

fn bad_request(reason: impl ToString) -> Failure {
    Failure(ErrorClass::BadRequest, reason.to_string())
}

fn optional<T, E: ToString>(
    params: &Params,
    name: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Failure> {
    let parsed = match params.all(name)[..] {
        [] => Ok(None),
        [text] => parse(text).map(Some).map_err(|e| e.to_string()),
        _ => Err("it is given more than once".to_owned()),
    };
    parsed.map_err(|reason| bad_request(format!("invalid parameter {name:?}: {reason}")))
}

fn selection(params: &Params) -> Result<(Option<TenantId>, Option<Signal>, Option<BlockId>), Failure> {
    let names = Vec::from_iter(Signal::stored().into_iter().map(Signal::name)).join(", ");
    let signal = |name: &str| Signal::named(name).ok_or_else(|| format!("expected one of {names}"));
    Ok((
        optional(params, "tenant", TenantId::new)?,
        optional(params, "signal", signal)?,
        optional(params, "block", str::parse::<BlockId>)?,
    ))
}

/// The result of verifying some blocks.
#[derive(Default)]
struct Page {
    blocks: usize,
    damaged: Vec<Value>,
    /// Why manifests cannot be read.
    problems: Vec<String>,
    /// The directory of the last block, if more may follow.
    next: Option<String>,
}

async fn verify(State(admin): State<Admin>, RawQuery(query): RawQuery) -> Result<Json<Value>, Failure> {
    let params = Params::parse(query.as_deref(), &[]);
    params.check_known(&["tenant", "signal", "block", "quick", "after"]).map_err(bad_request)?;
    let is_quick = optional(&params, "quick", str::parse::<bool>)? == Some(true);
    let depth = if is_quick { VerifyDepth::Sizes } else { VerifyDepth::Contents };
    let after = optional(&params, "after", |text| BlockName::of_path(text).ok_or("not a block's directory"))?;
    let page = match selection(&params)? {
        (tenant, signal, None) => admin.verify_page(tenant, signal, after, depth).await?,
        (Some(tenant), Some(signal), Some(id)) if after.is_none() => {
            let found = admin.verify_named(BlockName::new(tenant, signal, id), depth).await?;
            Page { blocks: 1, damaged: found.iter().map(describe).collect(), ..Page::default() }
        }
        _ => return Err(bad_request("\"block\" needs \"tenant\" and \"signal\", and excludes \"after\"")),
    };
    let Page { blocks, damaged, problems, next } = page;
    Ok(Json(json!({"blocks": blocks, "damaged": damaged, "problems": problems, "next": next})))
}

async fn drop_block(State(admin): State<Admin>, RawQuery(query): RawQuery) -> Result<Response, Failure> {
    if !admin.enabled {
        let reason = "admin APIs disabled; enable them with http.admin_api";
        return Err(Failure(ErrorClass::Unavailable, reason.to_owned()));
    }
    let params = Params::parse(query.as_deref(), &[]);
    params.check_known(&["tenant", "signal", "block", "accept_lost_rows"]).map_err(bad_request)?;
    let ((Some(tenant), Some(signal), Some(id)), Some(accepted)) =
        (selection(&params)?, optional(&params, "accept_lost_rows", str::parse::<u64>)?)
    else {
        return Err(bad_request("the parameters tenant, signal, block and accept_lost_rows are required"));
    };
    let reason = match admin.verify_named(BlockName::new(tenant, signal, id), VerifyDepth::Contents).await? {
        None => format!("block {id} is not damaged"),
        Some(block) if block.lost_rows() > accepted => {
            format!(
                "dropping block {id} gives up {} rows, but only {accepted} are accepted",
                block.lost_rows()
            )
        }
        Some(block) => {
            admin.manifests.of(signal).drop_damaged(&block).await?;
            admin.compactor.damage.record(&block.name, None);
            tracing::warn!(block = %block.name, lost_rows = block.lost_rows(), "dropped a damaged block");
            return Ok(Json(describe(&block)).into_response());
        }
    };
    Ok((StatusCode::CONFLICT, error(ErrorClass::Unprocessable, &reason)).into_response())
}

fn describe(block: &DamagedBlock) -> Value {
    let DamagedBlock { name, meta, faults, .. } = block;
    json!({
        "tenant": name.tenant.as_str(), "signal": name.signal.name(), "block": name.id, "faults": faults,
        "lost_rows": block.lost_rows(), "start_ms": meta.min_t, "end_ms": meta.max_t,
        "command": format!("sextant blocks drop {name}"),
    })
}

impl Admin {
    /// Verifies blocks in the order of tenant, signal and ID.
    async fn verify_page(
        &self,
        only_tenant: Option<TenantId>,
        only_signal: Option<Signal>,
        after: Option<BlockName>,
        depth: VerifyDepth,
    ) -> Result<Page, Failure> {
        let (started, mut page) = (Instant::now(), Page::default());
        let mut tenants = self.manifests.tenants().await?;
        if let Some(tenant) = only_tenant {
            tenants.retain(|stored| *stored == tenant);
            if tenants.is_empty() {
                return Err(Failure(ErrorClass::NotFound, format!("the bucket has no tenant {tenant}")));
            }
        }
        let after = after.as_ref().map(|name| ((name.tenant.as_str(), name.signal.name()), name.id));
        let mut directories = Vec::new();
        for tenant in &tenants {
            let signals =
                Signal::of(tenant).into_iter().filter(|s| only_signal.is_none_or(|only| only == *s));
            directories.extend(signals.map(|signal| ((tenant.as_str(), signal.name()), tenant, signal)));
        }
        directories.retain(|(key, ..)| after.is_none_or(|(last, _)| *key >= last));
        directories.sort_by_key(|(key, ..)| *key);
        for (key, tenant, signal) in directories {
            let manifest = match self.manifests.of(signal).refresh(tenant).await {
                Err(error @ StorageError::Corrupt { .. }) => {
                    page.problems.push(error.to_string());
                    continue;
                }
                read => read?,
            };
            let done = manifest.blocks.partition_point(|block| Some((key, block.id)) <= after);
            for blocks in manifest.blocks[done..].chunks(BLOCKS_AT_ONCE) {
                let name = |id| BlockName::new(tenant.clone(), signal, id);
                let checks =
                    Vec::from_iter(blocks.iter().map(|meta| self.verify(name(meta.id), meta, depth)));
                let found = try_join_all(checks).await?;
                page.damaged.extend(found.iter().flatten().map(describe));
                page.blocks += blocks.len();
                if page.blocks >= PAGE_BLOCKS || started.elapsed() > PAGE_TIME {
                    page.next = blocks.last().map(|last| paths::block(tenant, signal.name(), last.id).into());
                    return Ok(page);
                }
            }
        }
        Ok(page)
    }

    async fn verify_named(
        &self,
        name: BlockName,
        depth: VerifyDepth,
    ) -> Result<Option<DamagedBlock>, Failure> {
        let manifest = self.manifests.of(name.signal).refresh(&name.tenant).await?;
        let Some(meta) = manifest.block(name.id) else {
            let reason = format!("the manifest has no block {name}; it may have been merged or dropped");
            return Err(Failure(ErrorClass::NotFound, reason));
        };
        self.verify(name, meta, depth).await
    }

    async fn verify(
        &self,
        name: BlockName,
        meta: &BlockMeta,
        depth: VerifyDepth,
    ) -> Result<Option<DamagedBlock>, Failure> {
        let found = self.manifests.of(name.signal).verify_block(&name, meta, depth).await?;
        if found.is_some() || depth == VerifyDepth::Contents {
            self.compactor.damage.record(&name, found.as_ref());
        }
        Ok(found)
    }
}
