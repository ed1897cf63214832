//! One update of a tenant's record. Each step can be repeated, so a round may be cancelled or fail at any point.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use prost::Message;
use sextant_kv::{KvError, Lease, STORE_BYTES_MAX, Store};
use sextant_model::{Labels, NO_START, Sample, ScopedTenant, SeriesSet, stale_nan};
use sextant_proto::{QueryClient, SeriesWrite, WriteFence, WriteRequest, WriteSink};
use tokio::time::Instant;

use super::{
    details::{Details, DetailsRequest},
    reads::Node,
    record::{self, Cluster, Presence, Silence, Target},
    roster::{Agent, AgentId, Beat, GRACE},
    verdict::{self, EXPECTED_FOR},
    watch::Watch,
};

/// How long a round waits for older heartbeats, and for all of its reads.
const EARLIER_WAIT: Duration = Duration::from_secs(8);
const READS_WAIT: Duration = Duration::from_secs(15);
const MINUTE: i64 = 60_000;
/// The heartbeats of all agents are read for this long. An agent without one in that time is read from where it stopped.
const WINDOW: i64 = 90_000;
/// How often older heartbeats are searched for new agents that are always later than that, as with a slow clock.
const SEARCH_PAUSE: i64 = 5 * MINUTE;
/// After a longer time without a round, agents may have been unable to deliver.
const BLIND: i64 = 45_000;
/// How often the time of a cluster that is heard is stored.
const HEARD_PRECISION: i64 = 10 * MINUTE;
/// How long a silence that has ended still completes its targets' series.
const KEPT_FOR: i64 = 24 * 60 * MINUTE;
/// How often the details of a cluster are read while its rules are paused.
const PAUSED_READ_PAUSE: i64 = MINUTE;
/// Later in a silence, a node may have long been unready only because of it.
const ONSET: i64 = 2 * MINUTE;
const PUBLISH_PAUSE: i64 = 15_000;
/// Of one tenant. Further clusters are not followed, and further silences lack their targets.
const CLUSTERS_MAX: usize = 10_000;
const SILENCES_BYTES_MAX: usize = 4 << 20;

pub(super) struct Round<'a> {
    pub store: &'a Store,
    pub queries: &'a dyn QueryClient,
    pub samples: &'a dyn WriteSink,
    pub tenant: &'a ScopedTenant,
    pub lease: &'a Lease,
    pub fence: WriteFence,
    /// 0 for never.
    pub stale_after_ms: i64,
    pub now: i64,
}

impl Round<'_> {
    pub async fn run(&self, watch: &mut Watch) -> Result<()> {
        let stored = record::clusters(&self.store.view(), self.tenant);
        let (mut clusters, deadline) = (stored.clone(), Instant::now() + READS_WAIT);
        self.listen(watch, &clusters).await?;
        let names = watch.agents.keys().map(|id| &id.cluster).chain(watch.uploaded.keys());
        for name in BTreeSet::from_iter(names) {
            if !clusters.contains_key(name) && clusters.len() < CLUSTERS_MAX {
                clusters.insert(name.clone(), Cluster { heard: self.now, ..Cluster::default() });
            }
        }
        self.open_silences(watch, &clusters);
        let mut requests =
            Vec::from_iter(clusters.iter().filter_map(|(name, cluster)| self.request(watch, name, cluster)));
        requests.sort_by_key(|request| watch.requested_at.get(request.cluster));
        let mut details = self.details(&requests, deadline).await;
        watch.requested_at.retain(|name, _| clusters.contains_key(name));
        watch.requested_at.extend(details.keys().map(|name| (name.clone(), self.now)));
        let is_store_full = self.store.view().bytes() > STORE_BYTES_MAX / 2;
        let mut room =
            if is_store_full { 0 } else { SILENCES_BYTES_MAX.saturating_sub(watch.silences_bytes()) };
        for (name, cluster) in &mut clusters {
            let mut details = details.remove(name).unwrap_or_default();
            for key in Vec::from_iter(watch.of_cluster(name).filter_map(|(_, agent)| agent.silence.clone())) {
                self.follow_silence(watch, &key, cluster, &mut details, &mut room);
            }
            self.follow_cluster(watch, name, cluster, details.has_senders);
        }
        let open = Vec::from_iter(watch.silences.values().filter(|silence| silence.until.is_none()));
        let heard =
            Vec::from_iter(watch.agents.iter().filter(|(_, agent)| agent.is_heard()).map(|(id, _)| id));
        let series = verdict::series(&clusters, &open, &heard, self.now);
        self.forget(watch);
        // Pages must not depend on room in the alerting state.
        let (published, saved) =
            (self.publish(watch, series).await, self.save(watch, &stored, &clusters).await);
        watch.has_agents = !watch.agents.is_empty() || watch.unread_since.is_some();
        let can_go_stale = |(name, cluster): (&String, &Cluster)| !name.is_empty() && !cluster.is_away();
        watch.is_idle = !watch.has_agents
            && watch.silences.is_empty()
            && watch.published.is_empty()
            && !clusters.iter().any(can_go_stale);
        published.and(saved)
    }

    /// Reads the heartbeats.
    async fn listen(&self, watch: &mut Watch, clusters: &BTreeMap<String, Cluster>) -> Result<()> {
        if !watch.is_loaded {
            self.load(watch, clusters);
        }
        if self.now - watch.read_at > BLIND {
            watch.listening_since = self.now;
            watch.has_agents |= clusters.values().any(|cluster| cluster.has_agents);
            if watch.has_agents {
                // An agent may have died while nobody listened.
                let heard = clusters.values().filter(|cluster| cluster.has_agents && !cluster.is_cut_off);
                let unread = heard.map(|cluster| cluster.heard.max(watch.read_at)).min().unwrap_or(self.now);
                watch.unread_since.get_or_insert(unread - HEARD_PRECISION);
            }
        }
        if watch.has_agents && self.now - watch.searched_at >= SEARCH_PAUSE {
            watch.unread_since.get_or_insert(self.now - HEARD_PRECISION);
            watch.searched_at = self.now;
        }
        let recent =
            if watch.has_agents { self.heartbeats(self.now - WINDOW).await? } else { SeriesSet::new() };
        let is_behind = |agent: &Agent| !agent.is_gone && agent.last.time < self.now - WINDOW;
        let behind = watch.agents.iter().filter(|(_, agent)| is_behind(agent));
        let (ids, times): (Vec<_>, Vec<_>) = behind.map(|(id, agent)| (id, agent.last.time)).unzip();
        let (oldest, deadline) = (times.into_iter().min(), Instant::now() + EARLIER_WAIT);
        // A buffer arrives in order. So these, which are read later, leave no gap before the recent ones.
        // They may need the bucket, whose outage must not end the pages about nodes.
        let (earlier, missed, published) = tokio::join!(
            self.optional(deadline, oldest.map(|start| self.earlier_heartbeats(Some(&ids), start))),
            self.optional(deadline, watch.unread_since.map(|start| self.earlier_heartbeats(None, start))),
            self.optional(deadline, watch.lacks_published.then(|| self.published())),
        );
        watch.unread_since.take_if(|_| missed.is_some());
        watch.lacks_published &= published.is_none();
        watch.published.extend(published.into_iter().flatten());
        for heartbeats in earlier.iter().chain(&missed) {
            watch.hear(heartbeats, clusters, true, self.now);
        }
        // After a pause, these too may have arrived some time ago.
        watch.hear(&recent, clusters, watch.listening_since == self.now, self.now);
        watch.read_at = self.now;
        Ok(())
    }

    /// Continues where the last holder of the lease has stopped.
    fn load(&self, watch: &mut Watch, clusters: &BTreeMap<String, Cluster>) {
        watch.lacks_published = clusters.values().any(|cluster| cluster.has_agents || cluster.is_away());
        for (key, silence) in record::silences(&self.store.view(), self.tenant) {
            // The deletion of a tenant removes only its clusters.
            if !clusters.contains_key(&silence.agent.cluster) {
                watch.unsaved.insert(key);
                continue;
            }
            if silence.until.is_none() {
                let agent = watch.agents.entry(silence.agent.clone()).or_default();
                agent.hear((&[silence.since], &[silence.was_leader.into()]), silence.since);
                agent.silence = Some(key.clone());
            }
            watch.silences.insert(key, silence);
        }
        watch.is_loaded = true;
    }

    fn open_silences(&self, watch: &mut Watch, clusters: &BTreeMap<String, Cluster>) {
        for (id, agent) in watch.agents.iter_mut().filter(|(id, _)| clusters.contains_key(&id.cluster)) {
            if !agent.is_heard() || !agent.last.is_overdue(agent.patience(), watch.listening_since, self.now)
            {
                continue;
            }
            let silence = Silence {
                agent: id.clone(),
                since: agent.last.time,
                is_stopped: agent.stopped.is_some(),
                was_leader: agent.is_leader(),
                lacks_targets: true,
                ..Silence::default()
            };
            let key = silence.key(self.tenant);
            // An earlier holder of the lease has already closed it.
            agent.is_gone = watch.silences.contains_key(&key);
            if !agent.is_gone {
                agent.silence = Some(key.clone());
                watch.silences.insert(key.clone(), silence);
                watch.unsaved.insert(key);
            }
        }
    }

    /// `None` if nothing needs to be read about a cluster.
    fn request<'w>(&self, watch: &'w Watch, name: &'w str, cluster: &Cluster) -> Option<DetailsRequest<'w>> {
        let (mut nodes, mut agents) = (Vec::new(), Vec::new());
        let (mut silent_since, mut pods) = (self.now, Vec::new());
        for (id, agent) in watch.of_cluster(name) {
            let Some(silence) = watch.silence_of(agent) else { continue };
            if id.is_on_kubernetes_node() {
                nodes.push(&*id.instance);
                silent_since = silent_since.min(silence.since);
                pods.extend(
                    silence.targets.iter().filter(|target| target.until.is_none()).filter_map(Target::pod),
                );
            }
            agents.extend(silence.lacks_targets.then_some((id, agent)));
        }
        let may_pause = cluster.is_cut_off || self.is_stale(watch, name, cluster);
        let can_wait = cluster.is_paused
            && watch.requested_at.get(name).is_some_and(|at| self.now - at < PAUSED_READ_PAUSE);
        let is_due = !agents.is_empty() || !can_wait && (may_pause || !nodes.is_empty());
        let senders_since = may_pause.then(|| watch.ended(name));
        let request = DetailsRequest { cluster: name, nodes, silent_since, pods, agents, senders_since };
        (is_due && !cluster.is_away()).then_some(request)
    }

    /// Adds the details to an open silence, and closes it if its agent is gone. Its targets take from `room`, in bytes.
    fn follow_silence(
        &self,
        watch: &mut Watch,
        key: &str,
        cluster: &Cluster,
        details: &mut Details,
        room: &mut usize,
    ) {
        let Some(silence) = watch.silences.get_mut(key) else { return };
        let (node, lacked_targets) = (&silence.agent.instance, silence.lacks_targets);
        let mut has_changed = false;
        if let Some(targets) = details.targets.remove(&silence.agent) {
            if let Some(rest) = room.checked_sub(targets.iter().map(Message::encoded_len).sum()) {
                (silence.targets, *room) = (targets, rest);
            }
            for target in &mut silence.targets {
                target.until = target.until.or(silence.is_stopped.then_some(target.last));
            }
            let known = details.nodes.as_ref().and_then(|nodes| nodes.get(node));
            silence.was_unready =
                self.now - silence.since <= ONSET && known.is_some_and(|node| node.was_unready);
            (silence.lacks_targets, has_changed) = (false, true);
        }
        // A target is down only while its pod exists.
        if let Some(pods) = details.pods.as_ref().and_then(|pods| pods.get(node)) {
            for target in silence.targets.iter_mut().filter(|target| target.until.is_none()) {
                if target.pod().is_some_and(|pod| !pods.contains(&pod)) {
                    let until = if lacked_targets { silence.since } else { self.now };
                    (target.until, has_changed) = (Some(until), true);
                }
            }
        }
        watch.unsaved.extend(has_changed.then(|| key.to_owned()));
        let silence = &watch.silences[key];
        if self.is_gone(watch, silence, cluster, details.nodes.as_ref()) {
            // Targets that nobody has missed were never down.
            watch.close(key, if lacked_targets { silence.since } else { self.now }, false);
        }
    }

    fn is_gone(
        &self,
        watch: &Watch,
        silence: &Silence,
        cluster: &Cluster,
        nodes: Option<&BTreeMap<String, Node>>,
    ) -> bool {
        let (id, is_old) = (&silence.agent, self.now - silence.since > EXPECTED_FOR);
        if cluster.is_away() || id.cluster.is_empty() && (silence.is_stopped || is_old) {
            return true;
        }
        // A replica that was cut off together with this one has sent at most one more heartbeat.
        let takes_over = |(other, agent): (&AgentId, &Agent)| {
            other.is_replica()
                && agent.is_heard()
                && agent.last.time > silence.since + agent.interval() * 3 / 2
        };
        if id.is_replica() && watch.of_cluster(&id.cluster).any(takes_over) {
            return true;
        }
        if id.is_on_kubernetes_node() {
            let Some(nodes) = nodes else { return false };
            if !nodes.is_empty() {
                // After so long, a ready node is meant to have no agent.
                return nodes.get(&id.instance).is_none_or(|node| is_old && node.is_ready);
            }
        }
        // A cluster that is cut off stays so until it leaves.
        is_old && !cluster.is_cut_off
    }

    /// Updates what is known of a cluster as a whole, and lets it leave or return.
    fn follow_cluster(
        &self,
        watch: &mut Watch,
        name: &str,
        cluster: &mut Cluster,
        has_senders: Option<bool>,
    ) {
        if cluster.is_away() {
            let (left, uploaded) = (cluster.left, watch.uploaded.get(name).copied().unwrap_or(0));
            let latest = watch.of_cluster(name).map(|(_, agent)| agent.last.time).max().unwrap_or(0);
            cluster.heard = cluster.heard.max(latest.min(left));
            watch.agents.retain(|id, agent| id.cluster != name || agent.last.time > left);
            if cluster.presence() == Presence::Left && latest.max(uploaded) > left {
                *cluster = Cluster { heard: self.now, is_paused: false, ..*cluster };
                cluster.set_presence(Presence::Returning);
            }
            return;
        }
        let agents = Vec::from_iter(watch.of_cluster(name).map(|(_, agent)| agent));
        let is_heard = agents.iter().any(|agent| agent.is_heard());
        let was_cut_off = cluster.is_cut_off;
        let expects_agents = agents.iter().any(|agent| !agent.is_gone);
        cluster.has_agents = expects_agents || cluster.has_agents && watch.unread_since.is_some();
        cluster.is_cut_off = expects_agents && !is_heard && !name.is_empty();
        let latest = self.last_heard(watch, name);
        if cluster.is_cut_off != was_cut_off || latest - cluster.heard >= self.precision() {
            cluster.heard = cluster.heard.max(latest);
        }
        self.follow_leader(watch.listening_since, &agents, cluster);

        let is_stale = self.is_stale(watch, name, cluster);
        if !(cluster.is_cut_off || is_stale) {
            cluster.is_paused = false;
            return;
        }
        // Its rules still have data if a Prometheus sends for it.
        let Some(has_senders) = has_senders else { return };
        cluster.is_paused = !has_senders && (cluster.is_paused || self.now - watch.ended(name) > MINUTE);
        match (is_stale, has_senders) {
            (true, true) => cluster.heard = self.now,
            (true, false) => cluster.leave(self.now, false),
            (false, _) => {}
        }
    }

    /// The latest heartbeat or object of a cluster that this ruler knows of.
    fn last_heard(&self, watch: &Watch, name: &str) -> i64 {
        let uploaded = watch.uploaded.get(name).map_or(0, |time| self.now.min(*time));
        watch.of_cluster(name).map(|(_, agent)| agent.last.heard).fold(uploaded, i64::max)
    }

    fn is_stale(&self, watch: &Watch, name: &str, cluster: &Cluster) -> bool {
        let stale_after = self.stale_after_ms;
        !watch.of_cluster(name).any(|(_, agent)| agent.is_heard())
            && cluster.presence() == Presence::Present
            && !name.is_empty()
            && stale_after > 0
            && self.now - cluster.heard.max(self.last_heard(watch, name)) > stale_after
            && self.now - watch.listening_since > GRACE.min(stale_after)
    }

    fn precision(&self) -> i64 {
        match self.stale_after_ms {
            0 => HEARD_PRECISION,
            stale_after => HEARD_PRECISION.min(stale_after / 4),
        }
    }

    fn follow_leader(&self, listening_since: i64, agents: &[&Agent], cluster: &mut Cluster) {
        let leaders = agents.iter().filter_map(|agent| Some((agent.led?, *agent)));
        let (led, patience) = match leaders.max_by_key(|(led, _)| led.time) {
            // A standby takes the Lease within an interval, and says so with its next heartbeat.
            Some((led, agent)) => (led, agent.patience() + 2 * agent.interval()),
            None if cluster.had_leader => {
                (Beat { time: cluster.unwatched_since.unwrap_or(cluster.heard), heard: 0 }, 0)
            }
            None => return,
        };
        cluster.had_leader = true;
        if cluster.is_cut_off || led.is_overdue(patience, listening_since, self.now) {
            cluster.unwatched_since = Some(led.time);
        } else {
            cluster.unwatched_since.take_if(|since| *since < led.time);
        }
    }

    fn forget(&self, watch: &mut Watch) {
        watch.agents.retain(|_, agent| !agent.is_gone || self.now - agent.last.time <= 2 * HEARD_PRECISION);
        // Those that have ended give way to new ones.
        let kept_for = if watch.silences_bytes() > SILENCES_BYTES_MAX / 2 { 5 * MINUTE } else { KEPT_FOR };
        let is_over = |silence: &Silence| silence.until.is_some_and(|until| self.now - until > kept_for);
        watch
            .unsaved
            .extend(watch.silences.extract_if(.., |_, silence| is_over(silence)).map(|(key, _)| key));
    }

    async fn publish(&self, watch: &mut Watch, series: BTreeMap<Labels, i64>) -> Result<()> {
        let is_same = watch.published.iter().eq(series.keys());
        if is_same && (series.is_empty() || self.now - watch.published_at < PUBLISH_PAUSE) {
            return Ok(());
        }
        // A write that fails may still have been stored.
        watch.published.extend(series.keys().cloned());
        watch.published_at = 0;
        let write = |labels: &Labels| {
            let v = series.get(labels).map_or(stale_nan(), |since| (*since / 1000) as f64);
            let samples = vec![Sample { t: self.now, v, start: NO_START }];
            SeriesWrite { labels: labels.clone(), samples, ..SeriesWrite::default() }
        };
        let request =
            WriteRequest { series: watch.published.iter().map(write).collect(), ..WriteRequest::default() };
        self.samples.write_fenced(self.tenant, request, &self.fence).await?;
        watch.published = series.into_keys().collect();
        watch.published_at = self.now;
        Ok(())
    }

    async fn save(
        &self,
        watch: &mut Watch,
        stored: &BTreeMap<String, Cluster>,
        clusters: &BTreeMap<String, Cluster>,
    ) -> Result<()> {
        let update = self.store.update(|table, transaction| {
            transaction.fence(self.lease);
            for (name, cluster) in
                clusters.iter().filter(|(name, cluster)| stored.get(*name) != Some(*cluster))
            {
                // A command or a departure may have changed it meanwhile. The next round starts from that.
                if record::cluster(table, self.tenant, name).as_ref() == stored.get(name) {
                    transaction.put(record::cluster_key(self.tenant, name), cluster.encode_to_vec());
                }
            }
            for key in &watch.unsaved {
                match watch.silences.get(key) {
                    Some(silence) => transaction.put(key, silence.encode_to_vec()),
                    None if table.get(key).is_some() => transaction.delete(key),
                    None => {}
                }
            }
            Ok::<_, KvError>(())
        });
        update.await?;
        watch.unsaved.clear();
        // An upload must still count once the cluster has finished leaving.
        let is_leaving =
            |name: &String| clusters.get(name).is_some_and(|of| of.presence() == Presence::Leaving);
        watch.uploaded.retain(|name, _| is_leaving(name));
        Ok(())
    }
}
