//! Detects a new leader while a request to the old one is pending.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use http::uri::PathAndQuery;
use sextant_grpc::FrameCodec;
use sextant_shard::{Leader, ShardId};
use tonic::Status;

use super::{RemoteShards, ShardState, call::client};
use crate::Method;

impl RemoteShards {
    /// Returns once a replica other than `asked` proves that it leads the shard. A frozen or partitioned node never
    /// rejects a request, so without this a call would wait for its attempt to time out, long after a new leader is
    /// elected.
    ///
    /// A follower's hint is not enough, because it may be staler than `asked`. Only one of the calls waiting for a
    /// shard probes at a time, and the others use its result.
    pub(super) async fn successor(&self, shard: ShardId, asked: &Leader) -> Leader {
        let Some(state) = self.state(shard) else {
            return std::future::pending().await;
        };
        loop {
            tokio::time::sleep(self.inner.options.doubt_after).await;
            if let Some((leader, 0)) = state.leader.lock().clone()
                && leader != *asked
            {
                return leader;
            }
            let Some(_turn) = Turn::take(&state) else {
                continue;
            };
            let view = self.inner.placement.borrow().clone();
            let replicas = view.shards.get(shard.0 as usize).map_or(&[][..], |placed| &placed.replicas);
            let others = replicas.iter().map(|r| Leader { node: r.node, address: r.address.clone() });
            let mut answers: FuturesUnordered<_> = others
                .filter(|other| other != asked)
                .map(|other| async move { self.leads(shard, &other).await.then_some(other) })
                .collect();
            while let Some(found) = answers.next().await {
                if let Some(leader) = found {
                    *state.leader.lock() = Some((leader.clone(), 0));
                    return leader;
                }
            }
        }
    }

    /// Whether a replica passes a read barrier, which only a leader with a quorum can. Times out when the next probe is
    /// due.
    async fn leads(&self, shard: ShardId, replica: &Leader) -> bool {
        let time = self.inner.options.doubt_after;
        let Ok(line) = self.inner.channels.get(&replica.address) else {
            return false;
        };
        let request = self.request(shard, &Bytes::new(), time);
        let mut grpc = client(&line);
        let begins = async {
            grpc.ready().await.map_err(|e| Status::from_error(e.into()))?;
            grpc.server_streaming(request, PathAndQuery::from_static(Method::Tenants.path()), FrameCodec)
                .await
        };
        matches!(tokio::time::timeout(time, begins).await, Ok(Ok(_)))
    }
}

/// The exclusive right to probe a shard's replicas. Released on drop.
struct Turn<'a>(&'a ShardState);

impl<'a> Turn<'a> {
    fn take(state: &'a ShardState) -> Option<Self> {
        (!state.is_asked.swap(true, Ordering::AcqRel)).then_some(Self(state))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.is_asked.store(false, Ordering::Release);
    }
}
