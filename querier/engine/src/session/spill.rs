//! Gives each team a share of the disk space for spilling, by the rule for its memory.

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use datafusion::{
    common::Result,
    execution::{
        DiskManager,
        spill_file::{SpillFile, SpillWriter, TempFileFactory},
    },
};
use futures::stream::BoxStream;

use crate::team_pool::{Holding, TeamId, TeamPool};

static SPILLED: TeamPool = TeamPool::new();

/// The process's `disk`, as a query of this team may use it.
pub(super) fn share_of(disk: &Arc<DiskManager>, team: Option<TeamId>) -> Result<Arc<DiskManager>> {
    let Some(team) = team.filter(|_| disk.tmp_files_enabled()) else { return Ok(disk.clone()) };
    let builder = DiskManager::builder()
        .with_temp_file_factory(Arc::new(TeamDisk { disk: disk.clone(), team }))
        .with_max_spill_merge_fan_in(disk.max_spill_merge_fan_in());
    builder.build().map(Arc::new)
}

struct TeamDisk {
    disk: Arc<DiskManager>,
    team: TeamId,
}

/// A file or its writer, with the team's bytes in that file.
struct Charged<T> {
    inner: T,
    disk: Arc<DiskManager>,
    bytes: Arc<Holding>,
}

impl TempFileFactory for TeamDisk {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        let (inner, bytes) =
            (self.disk.create_tmp_file(description)?, Arc::new(SPILLED.holding(Some(self.team))));
        Ok(Arc::new(Charged { inner, disk: self.disk.clone(), bytes }))
    }
}

impl SpillFile for Charged<Arc<dyn SpillFile>> {
    fn path(&self) -> Option<&Path> {
        self.inner.path()
    }

    fn size(&self) -> Option<u64> {
        self.inner.size()
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        self.inner.read_stream()
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Charged {
            inner: self.inner.open_writer()?,
            disk: self.disk.clone(),
            bytes: self.bytes.clone(),
        }))
    }
}

impl io::Write for Charged<Box<dyn SpillWriter>> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let free = self.disk.max_temp_directory_size().saturating_sub(self.disk.used_disk_space());
        if !self.bytes.try_grow(data.len(), usize::try_from(free).unwrap_or(usize::MAX)) {
            // The whole quota fails with the same kind.
            return Err(io::Error::other("the team has used its share of the spill quota"));
        }
        self.inner.write_all(data).map(|()| data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl SpillWriter for Charged<Box<dyn SpillWriter>> {
    fn finish(&mut self) -> Result<()> {
        self.inner.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_leaves_disk_to_the_others_and_gets_its_share_back() {
        let disk = Arc::new(DiskManager::builder().with_max_temp_directory_size(1000).build().unwrap());
        let fill = |team: Option<u64>| {
            let file = share_of(&disk, team.map(TeamId)).unwrap().create_tmp_file("").unwrap();
            let mut writer = file.open_writer().unwrap();
            while writer.write_all(b"x").is_ok() {}
            file
        };
        for _ in 0..2 {
            let files = [Some(1), Some(1), Some(2), None].map(fill);
            assert_eq!(files.map(|file| file.size().unwrap()), [800, 0, 160, 40]);
        }
    }
}
