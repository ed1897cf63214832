//! Distributes heavy queries over several queriers, using `datafusion-distributed`. This layer knows no language.
//!
//! A language cuts its work into slices, and describes it as a [`Task`]. Each slice runs on some querier, possibly this one.
//! The results are merged in slice order, so they do not depend on timing. Series are cut into ranges in label order, lines by
//! row groups and shards, tables by blocks and shards, and whole traces by time.
//!
//! Constraint: all tasks read the same manifest versions and shards ([`views`]), and each queries the shards itself for
//! newer data.
//!
//! If a querier does not respond or runs a different release, the attempt fails and the query runs locally instead.

mod fragment;
mod ordered;
mod plan;
mod report;
mod response;
mod runner;
mod views;

pub(crate) use self::{
    fragment::{FragmentExec, Task},
    ordered::in_slice_order,
    plan::{
        Addresses, BUDGET_HEADERS, DistributedPlan, Sharing, TEAM_HEADER, TIME_ZONE_HEADER, distributed,
        leaf_of_tasks, with_workers_for_scans,
    },
    report::{Part, Report, row as message_row, schema as message_schema},
    response::{Done, answer_of, charged_answer_of, unexpected},
    runner::Runner,
    views::Views,
};
