//! What applies to every read of metrics: the tenants' limits, their silent targets, and the observer of reads.

use std::sync::OnceLock;

use sextant_limits::LimitsHandle;

use super::{ReadObserver, SilentTenants};

pub(crate) struct ReadPolicy {
    pub limits: LimitsHandle,
    pub silent: SilentTenants,
    pub observer: OnceLock<ReadObserver>,
}

impl ReadPolicy {
    pub fn new(limits: LimitsHandle) -> Self {
        Self { limits, silent: SilentTenants::default(), observer: OnceLock::new() }
    }
}
