//! Exposes the individual stages of the remote write path, for benchmarks only.

use sextant_model::ScopedTenant;

use crate::{
    Distributor, RequestError,
    batch::Batcher,
    remote_write::{Reader, Version},
    rows::NEEDS_LABELS,
    send::Sender,
    snappy::decompress,
    workspace::Workspace,
};

/// One request's buffers, with a method for each stage.
#[derive(Debug, Default)]
pub struct Stages {
    workspace: Workspace,
    is_v2: bool,
}

impl Stages {
    /// Stages for one version of the protocol.
    pub fn new(is_v2: bool) -> Self {
        Self { workspace: Workspace::default(), is_v2 }
    }

    /// Decompresses a body into the workspace.
    pub fn decompress(&mut self, body: &[u8]) -> Result<(), RequestError> {
        self.workspace.size = decompress(body, 0, &mut self.workspace.raw)?;
        Ok(())
    }

    /// Parses the first part of the decompressed body. Returns the number of samples and of series that would be sent
    /// with labels.
    pub fn walk(&mut self, d: &Distributor, tenant: &ScopedTenant) -> Result<(usize, usize), RequestError> {
        let version = if self.is_v2 { Version::V2 } else { Version::V1 };
        let mut reader = Reader::new(version, &mut self.workspace, |_| true)?;
        Sender::new(d, tenant).read_part(&mut reader, &mut self.workspace)?;
        let rows = &self.workspace.rows;
        Ok((rows.samples.len(), rows.series.iter().filter(|row| row.sent == NEEDS_LABELS).count()))
    }

    /// Builds the batches without sending them and returns their total size in bytes.
    pub fn build(&mut self, d: &Distributor, tenant: &ScopedTenant) -> usize {
        let (limits, now_ms) = (&*d.limits_of(tenant), d.now_ms());
        let batcher = Batcher {
            tenant,
            limits,
            terms: d.terms(tenant, limits.max_active_series),
            decoded: None,
            write_id: 0,
            now_ms,
            has_deltas: false,
        };
        let (items, is_open) = (self.workspace.rows.all_items(), vec![true; self.workspace.shards.len()]);
        std::hint::black_box(batcher.cut(&self.workspace, &items));
        batcher.build(&mut self.workspace, &items, &is_open).iter().map(|b| b.bytes.len()).sum()
    }
}
