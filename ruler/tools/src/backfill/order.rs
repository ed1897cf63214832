//! Orders jobs so that each runs after those whose series it reads.

use sextant_rules::Inputs;

use super::job::Job;

/// Keeps the given order where dependencies allow it, and within a cycle.
pub fn inputs_first(jobs: Vec<Job<'_>>) -> Vec<Job<'_>> {
    let needs = |job: &Job<'_>| -> Vec<usize> {
        let inputs: Vec<_> = job.rules.iter().map(|(rule, query)| Inputs::of(query, rule.language)).collect();
        (0..jobs.len())
            .filter(|other| inputs.iter().any(|inputs| inputs.includes(jobs[*other].name)))
            .collect()
    };
    let needs: Vec<_> = jobs.iter().map(needs).collect();
    let mut waiting: Vec<_> = jobs.into_iter().map(Some).collect();
    let mut ordered = Vec::new();
    while let Some(first) = waiting.iter().position(Option::is_some) {
        // Following dependencies ends at a job that is ready, or comes back to one that it passed.
        let mut path = vec![first];
        let mut at = first;
        while let Some(&next) = needs[at].iter().find(|other| **other != at && waiting[**other].is_some()) {
            at = next;
            if path.contains(&next) {
                break;
            }
            path.push(next);
        }
        ordered.extend(waiting[at].take());
    }
    ordered
}
