//! Refuses the writes to a single process while its last rows move to another store, and after they have (ADR 49).
//!
//! A write checks again after it is applied. So each acknowledged write precedes the pause, and thus the last flush.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use parking_lot::RwLock;
use sextant_runtime::file;

/// In the data directory: the URL of the store that the data has left, and that of the new one, on a line each.
const FILE: &str = "moved";
/// A pause ends by itself, in case its command was killed.
const PAUSE_MAX: Duration = Duration::from_secs(90);

#[derive(Default)]
enum State {
    #[default]
    Open,
    Paused(Instant),
    /// With the URL of the new store.
    Moved(String),
}

/// How far the move of a single process' data has come.
#[derive(Default)]
pub struct Move {
    state: RwLock<State>,
    /// The command that began last. It alone may go on, since two would remove each other's objects.
    owner: RwLock<Option<String>>,
    file: PathBuf,
    /// The URL of this process' store.
    store: String,
}

/// The stores from which and to which the data of a data directory has moved, if it has.
pub fn recorded_move(data_dir: &Path) -> io::Result<Option<(String, String)>> {
    match fs::read_to_string(data_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(text?.trim_end().split_once('\n').map(|(from, to)| (from.to_owned(), to.to_owned()))),
    }
}

impl Move {
    /// A process that starts on another store than the one that its data has left accepts writes.
    pub fn open(data_dir: &Path, store: String) -> io::Result<Self> {
        let mut moving = Self { file: data_dir.join(FILE), store, ..Self::default() };
        match recorded_move(data_dir)? {
            Some((from, to)) if from == moving.store => *moving.state.get_mut() = State::Moved(to),
            // The record would say that the store has every row.
            Some(_) => fs::remove_file(&moving.file)?,
            None => {}
        }
        Ok(moving)
    }

    /// The URL of this process' store.
    pub fn store(&self) -> &str {
        &self.store
    }

    /// The URL of the store to which the data has moved.
    pub fn moved_to(&self) -> Option<String> {
        if let State::Moved(to) = &*self.state.read() { Some(to.clone()) } else { None }
    }

    /// Fails with the reason if writes are refused.
    pub fn check(&self) -> Result<(), String> {
        match &*self.state.read() {
            State::Paused(since) if since.elapsed() < PAUSE_MAX => {
                Err("the data is moving to another store; retry in a minute".to_owned())
            }
            State::Moved(_) => Err("the data has moved to another store; retry once Sextant runs there, \
                or stay here with `sextant move --cancel`"
                .to_owned()),
            _ => Ok(()),
        }
    }

    /// Makes a command the owner, and ends the pause of any other.
    pub fn begin(&self, id: &str) {
        *self.owner.write() = Some(id.to_owned());
        let _ = self.resume(id);
    }

    /// Fails if another command has begun since.
    pub fn check_owner(&self, id: &str) -> Result<(), String> {
        let is_own = self.owner.read().as_ref().is_none_or(|owner| owner == id);
        is_own.then_some(()).ok_or_else(|| "a later `sextant move` has taken over".to_owned())
    }

    /// Refuses writes for a while.
    pub fn pause(&self, id: &str) -> Result<(), String> {
        self.set(id, State::Paused(Instant::now()))
    }

    /// Ends a pause.
    pub fn resume(&self, id: &str) -> Result<(), String> {
        self.set(id, State::Open)
    }

    fn set(&self, id: &str, new: State) -> Result<(), String> {
        let mut state = self.state.write();
        self.check_owner(id)?;
        if !matches!(*state, State::Moved(_)) {
            *state = new;
        }
        Ok(())
    }

    /// Makes a pause last, also across restarts. It fails if a write may have been acknowledged since the pause began.
    pub fn finish(&self, id: &str, to: &str) -> Result<(), String> {
        let mut state = self.state.write();
        self.check_owner(id)?;
        match &*state {
            State::Moved(known) if known == to => return Ok(()),
            State::Paused(since) if since.elapsed() < PAUSE_MAX => {}
            _ => return Err("the pause of the writes has ended".to_owned()),
        }
        let record = format!("{}\n{to}\n", self.store);
        file::replace(&self.file, record.as_bytes()).map_err(|e| format!("{}: {e}", self.file.display()))?;
        *state = State::Moved(to.to_owned());
        Ok(())
    }

    /// Accepts writes again.
    pub fn cancel(&self) -> Result<(), String> {
        let mut state = self.state.write();
        file::replace(&self.file, b"").map_err(|e| format!("{}: {e}", self.file.display()))?;
        *state = State::Open;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_pause_can_finish_and_that_outlasts_a_restart_on_the_old_store() {
        let dir = tempfile::tempdir().unwrap();
        let open = |store: &str| Move::open(dir.path(), store.to_owned()).unwrap();
        let moving = open("old");
        moving.pause("a").unwrap();
        moving.begin("b");
        assert!(moving.check().is_ok() && moving.pause("a").is_err());
        moving.pause("b").unwrap();
        assert!(moving.resume("a").is_err() && moving.check().is_err() && moving.finish("a", "new").is_err());
        assert!(open("old").check().is_ok() && open("old").finish("b", "new").is_err());
        *moving.state.write() = State::Paused(Instant::now() - PAUSE_MAX);
        assert!(moving.check().is_ok() && moving.finish("b", "new").is_err());

        moving.pause("b").unwrap();
        moving.finish("b", "new").unwrap();
        moving.resume("b").unwrap();
        assert!(moving.check().is_err() && moving.finish("b", "other").is_err());
        assert_eq!(open("old").moved_to().as_deref(), Some("new"));
        assert!(open("new").check().is_ok() && recorded_move(dir.path()).unwrap().is_none());
        moving.cancel().unwrap();
        assert!(moving.check().is_ok() && open("old").check().is_ok());
    }
}
