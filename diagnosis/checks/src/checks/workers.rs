//! Jobs and background workers that run, but no longer work. They serve no requests, so no caller notices.

use crate::{
    Category, Evidence, Measure, Object, SECOND,
    curve::Curve,
    grades,
    suspect::{Role, Suspect},
    view::{View, Workload},
};

/// Seconds of idleness: after steady work, and for a Job that was never seen to work.
const PAUSE: i64 = 60;
const WAIT: i64 = 600;
/// The cores that a process uses while it only waits.
const IDLE: f64 = 0.002;

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let workers = view.cluster.workloads.values().filter(|workload| {
        view.cluster.is_up(&workload.id) && view.dependencies.callers.of(&workload.id).is_empty()
    });
    let suspects = workers.filter_map(|workload| {
        let (since, evidence) = match workload.is_batch() {
            true => idle_job(view, workload)?,
            false => silent_worker(view, &workload.id)?,
        };
        let suspect =
            Suspect::new(Role::Symptom, Category::Errors, grades::DOUBTFUL, &workload.id, "seems to hang");
        Some(
            suspect
                .since(since)
                .detail(Some(evidence))
                .or_release()
                .next("Dump its threads to see what it waits for."),
        )
    });
    suspects.collect()
}

fn calls<'v>(
    view: &'v View<'_>,
    id: &'v Object,
    measure: Measure,
) -> impl Iterator<Item = (&'v Object, &'v Curve<'v>)> {
    let servers = view.dependencies.callees.of(id).iter();
    servers.filter_map(move |server| {
        Some((server, view.metrics.edges.get(&(id.clone(), server.clone()))?.get(measure)?))
    })
}

fn last_above(curve: &Curve<'_>, floor: f64) -> Option<i64> {
    curve.points.iter().rfind(|(_, value)| **value > floor).map(|(time, _)| *time)
}

fn idle_job(view: &View<'_>, job: &Workload<'_>) -> Option<(i64, Evidence)> {
    let start = job.pods.iter().map(|pod| pod.created()).min()?;
    let cpu = || view.metrics.objects.get(&job.id).into_iter().flat_map(|curves| curves.each(Measure::Cpu));
    let called = calls(view, &job.id, Measure::Calls).filter_map(|(_, rate)| last_above(rate, 0.0));
    let since = cpu().filter_map(|(_, cores)| last_above(cores, IDLE)).chain(called).fold(start, i64::max);
    let idle = view.age(since);
    if let Some((server, waiting)) =
        calls(view, &job.id, Measure::WaitingCalls).find(|(_, waiting)| waiting.now(view.at) >= Some(1.0))
    {
        // A long statement keeps its server busy.
        let is_stuck = idle >= PAUSE && !view.metrics.busy.contains_key(server);
        return is_stuck
            .then(|| (since, waiting.query.shows(format!("It has waited {idle} seconds for {server}"))));
    }
    let (_, cores) = cpu().find(|(_, cores)| cores.now(view.at).is_some())?;
    let has_worked = since > start + PAUSE * SECOND;
    let evidence = cores.query.shows(format!("It has used almost no CPU time for {idle} seconds"));
    (idle >= if has_worked { 2 * PAUSE } else { WAIT }).then_some((since, evidence))
}

/// All its calls have ended, although others still use a server that it steadily did, such as its queue.
fn silent_worker(view: &View<'_>, id: &Object) -> Option<(i64, Evidence)> {
    let all = || calls(view, id, Measure::Calls);
    let since =
        all().filter_map(|(_, rate)| last_above(rate, 0.0)).max().filter(|since| view.age(*since) > PAUSE)?;
    let (server, rate) = all().find(|(server, _)| {
        let mut edges =
            view.dependencies.callers.of(server).iter().filter_map(|other| view.traffic.edge(other, server));
        server.namespace == id.namespace
            && view.dependencies.callees.of(server).is_empty()
            && view.traffic.edge(id, server).is_some_and(|edge| edge.silent_since.is_some())
            && edges.any(|edge| edge.is_measured)
    })?;
    let claim =
        format!("Its calls to {server} ended {} seconds ago, unlike those of others", view.age(since));
    Some((since, rate.query.shows(claim)))
}

#[cfg(test)]
mod tests {
    use crate::{Measure::*, scene::*};

    #[test]
    fn a_job_hangs_if_it_does_nothing_for_long() {
        let job = || {
            shop()
                .set("Pod/sync-1", json!({"metadata": {"ownerReferences": owner("Job", "sync")}}))
                .set("Pod/sync-1", readiness(true, 200))
        };
        job().series(Cpu, "sync-1", 0.5, 0.5).finds("");
        let young = job().series(Cpu, "sync-1", 0.0, 0.0).finds("errors Job/sync").born("Pod/sync-1", 200);
        young.finds("").series(WaitingCalls, "sync>db", 1.0, 1.0).finds("errors Job/sync");
    }

    #[test]
    fn a_worker_hangs_if_it_alone_falls_silent() {
        let scene = shop().workload("worker", "db").series(Calls, "worker>db", 5.0, 0.0);
        scene.finds("").traffic().finds("errors Deployment/worker");
    }
}
