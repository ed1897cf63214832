//! Finds the request for which a process makes a call.
//!
//! Go and nginx have a [`Cause`]. Otherwise the parent is the request that the calling thread has read, if the thread has served no
//! other meanwhile. A thread with non-blocking sockets may be an event loop, which also runs timers and the remains of earlier
//! requests, so more must hold for it. While the process has other requests, the parent is revoked if the thread soon proves to be one.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    net::SocketAddr,
    rc::{Rc, Weak},
};

use hashbrown::HashMap;
use sextant_ebpf_protocols::Request;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Cause, Io, Runtime, SECOND_NS,
    flow::{Open, OpenRequests},
    place::Span,
    pools::TENTATIVE_NS,
    tasks::{Clues, Task},
    workers::CallKind,
};

/// How long deferred work is expected after requests overlapped in an event loop, or a timer of nginx made a call.
const DOUBT_NS: u64 = SECOND_NS;
/// How long one call of an idle thread casts doubt on its kind. It may belong to the start of the program, or of the agent.
const ONE_OFF_NS: u64 = 5 * SECOND_NS;
/// How long a thread is known to run a timer, or to share its tasks with others.
const HABIT_NS: u64 = 600 * SECOND_NS;
/// An idle thread that calls this many paths of a server may call any, as when they hold names.
const VARIED_PATHS: u64 = 3;
const HABITS_MAX: usize = 14_000;
/// Beyond it, the oldest is judged early.
const SUSPECTS_MAX: usize = 32_768;
/// Stands for all threads of a process.
const PROCESS: u64 = u64::MAX;

/// A process and one of its threads.
type ThreadId = (u32, u64);

/// What a thread or a process is serving.
#[derive(Default)]
struct Load {
    open: Cell<u32>,
    /// The open request, if no other has overlapped with it.
    only: RefCell<Option<Rc<Span>>>,
    has_responded: Cell<bool>,
    /// Its request is the first that was seen of the process, so older ones may be open.
    is_first: Cell<bool>,
    is_nonblocking: Cell<bool>,
    overlap_until_ns: Cell<u64>,
    timer_until_ns: Cell<u64>,
}

/// Counts a request as open until it is dropped.
pub(crate) struct Serving {
    /// When the request was read. It is taken when the response begins.
    pub read_ns: Cell<Option<u64>>,
    thread: u64,
    /// Of the thread and of the process.
    loads: [Rc<Load>; 2],
}

impl Drop for Serving {
    fn drop(&mut self) {
        for load in &self.loads {
            load.open.update(|open| open - 1);
            load.only.take();
        }
    }
}

/// A thread that may yet prove to be an event loop, or to steal work.
pub(crate) struct Suspect(ThreadId, Rc<Load>);

#[derive(Eq, Hash, PartialEq)]
enum Habit {
    /// It calls this server without a request. The number is a hash of the span's name.
    Calls(SocketAddr, u64),
    /// It calls a path of this server for the first time, without a request.
    CallsNewPath(SocketAddr),
    /// One thread responds to what another has read, as with work stealing.
    SharesTasks,
    /// The process has read a request.
    Serves,
}

struct Seen {
    first_ns: u64,
    last_ns: u64,
    count: u64,
}

impl Seen {
    fn is_recurring(&self) -> bool {
        self.last_ns >= self.first_ns + SECOND_NS
    }
}

#[derive(Default)]
pub(crate) struct Parents {
    loads: HashMap<ThreadId, Rc<Load>>,
    sockets: HashMap<u64, Weak<OpenRequests>>,
    habits: HashMap<(ThreadId, Habit), Seen>,
    /// Calls with a tentative parent, oldest first.
    suspects: VecDeque<(Rc<Span>, Suspect)>,
}

impl Parents {
    /// Notes that a server has read the start of a request.
    pub fn serve(&mut self, span: &Rc<Span>, open: &Rc<OpenRequests>, io: &Io<'_>) -> Option<Serving> {
        // The clients of a UDP server share its socket.
        if io.datagram.is_none() {
            self.sockets.insert(io.socket, Rc::downgrade(open));
        }
        if io.runtime == Runtime::Go {
            return None;
        }
        let process = (io.pid, PROCESS);
        let is_first = !self.loads.contains_key(&process) && self.note(process, Habit::Serves, io.time_ns);
        let loads = [io.thread, PROCESS].map(|thread| {
            let load = self.loads.entry((io.pid, thread)).or_default();
            // A response without a length ends with its socket, which another thread may close after this one has moved on.
            if load.has_responded.take() && !io.is_nonblocking && load.only.borrow().is_some() {
                *load = Rc::default();
            }
            let is_alone = load.open.replace(load.open.get() + 1) == 0;
            load.only.replace(is_alone.then(|| span.clone()));
            load.is_first.set(is_first);
            load.is_nonblocking.set(io.is_nonblocking);
            if !is_alone {
                load.overlap_until_ns.set(io.time_ns + DOUBT_NS);
            }
            load.clone()
        });
        Some(Serving { read_ns: Cell::new(Some(io.time_ns)), thread: io.thread, loads })
    }

    /// Notes that a server has written a part of its response.
    pub fn respond(&mut self, serving: &Serving, io: &Io<'_>) {
        serving.loads[0].has_responded.set(true);
        if serving.thread != io.thread {
            self.note((io.pid, serving.thread), Habit::SharesTasks, io.time_ns);
            self.note((io.pid, io.thread), Habit::SharesTasks, io.time_ns);
        }
    }

    /// The parent of a call, or of a `connect` if there is no request yet.
    pub fn find(&mut self, call: Option<&Request>, io: &Io<'_>) -> Option<Rc<Span>> {
        match io.runtime {
            Runtime::Go => self.caused_by(io.cause?),
            Runtime::Nginx => self.in_nginx(io).or_else(|| self.in_thread(call, io)),
            Runtime::Other => self.in_thread(call, io),
        }
    }

    /// What is known of a call whose parent its task decides. `only` is the result of [`Self::find`].
    pub fn clues(&self, task: Task, kind: CallKind, only: Option<&Rc<Span>>, io: &Io<'_>) -> Option<Clues> {
        let serving = |thread| self.loads.get(&(io.pid, thread)).filter(|load| load.open.get() > 0);
        // A thread with a blocking socket serves one request, even if it runs an event loop meanwhile.
        serving(io.thread).or_else(|| serving(PROCESS)).filter(|load| load.is_nonblocking.get())?;
        let guess = task.born_after.and_then(|cause| self.caused_by(cause));
        Some(Clues { pid: io.pid, task, kind, guess, only: only.cloned() })
    }

    /// Whether the parent that was found could be wrong if its thread also works for other requests.
    pub fn suspect(&self, io: &Io<'_>) -> Option<Suspect> {
        let thread = (io.runtime == Runtime::Other).then_some((io.pid, io.thread))?;
        let load = self.loads.get(&thread).filter(|load| load.is_nonblocking.get())?;
        let has_others = load.is_first.get() || self.loads.get(&(io.pid, PROCESS))?.only.borrow().is_none();
        has_others.then(|| Suspect(thread, load.clone()))
    }

    /// Makes the parent of a call tentative.
    pub fn watch(&mut self, call: &Rc<Span>, suspect: Suspect) {
        call.doubt();
        self.suspects.push_back((call.clone(), suspect));
        if self.suspects.len() >= SUSPECTS_MAX {
            self.judge(self.suspects[0].0.start_ns + TENTATIVE_NS);
        }
    }

    /// Confirms or revokes the parents that are due.
    pub fn judge(&mut self, now_ns: u64) {
        while let Some((call, Suspect(thread, load))) =
            self.suspects.pop_front_if(|(call, _)| call.start_ns + TENTATIVE_NS <= now_ns)
        {
            let has_overlapped = load.overlap_until_ns.get() > call.start_ns;
            match has_overlapped || self.has(thread, Habit::SharesTasks, call.start_ns) {
                true => call.revoke(),
                false => call.confirm(),
            }
        }
    }

    /// Whether a process other than a Go program has an open request.
    pub fn is_serving(&self, pid: u32) -> bool {
        self.loads.get(&(pid, PROCESS)).is_some_and(|load| load.open.get() > 0)
    }

    pub fn expire(&mut self, now_ns: u64) {
        self.loads.retain(|_, load| {
            load.open.get() > 0 || now_ns < load.overlap_until_ns.get().max(load.timer_until_ns.get())
        });
        self.sockets.retain(|_, open| open.strong_count() > 0);
        self.habits.retain(|_, seen| now_ns < seen.last_ns + HABIT_NS);
    }

    fn caused_by(&self, cause: Cause) -> Option<Rc<Span>> {
        let open = self.sockets.get(&cause.socket)?.upgrade()?;
        let open = open.borrow();
        let found = match cause.stream {
            Some(_) => open.iter().find(|open| open.stream == cause.stream),
            None => {
                let had_begun = |open: &&Open| open.place.span.start_ns <= cause.time_ns;
                open.front().filter(had_begun).filter(|_| open.get(1).filter(had_begun).is_none())
            }
        };
        found.map(|open| open.place.span.clone())
    }

    /// With `limit_req`, a timer may pass on one request just after another was read. Most such calls have no cause, and so warn of it.
    fn in_nginx(&self, io: &Io<'_>) -> Option<Rc<Span>> {
        let until_ns = &self.loads.get(&(io.pid, io.thread))?.timer_until_ns;
        if io.cause.is_none() {
            until_ns.set(io.time_ns + DOUBT_NS);
        }
        self.caused_by(io.cause.filter(|_| io.time_ns >= until_ns.get())?)
    }

    fn in_thread(&mut self, call: Option<&Request>, io: &Io<'_>) -> Option<Rc<Span>> {
        let (thread, now_ns) = ((io.pid, io.thread), io.time_ns);
        let habit = || Habit::Calls(io.remote, call.map_or(0, |call| xxh3_64(call.name().as_bytes())));
        let Some(load) = self.loads.get(&thread).filter(|load| load.open.get() > 0) else {
            let is_new = self.note(thread, habit(), now_ns);
            if is_new && call.is_some_and(|call| call.protocol.has_http_semantics()) {
                self.note(thread, Habit::CallsNewPath(io.remote), now_ns);
            }
            return None;
        };
        let only = load.only.borrow().clone()?;
        let is_shared = self.has(thread, Habit::SharesTasks, now_ns);
        let scope = if is_shared { self.loads.get(&(io.pid, PROCESS))? } else { load };
        let may_be_other_work = load.is_nonblocking.get()
            && (load.has_responded.get()
                || now_ns < scope.overlap_until_ns.get()
                || self.has(thread, habit(), now_ns)
                || self.has(thread, Habit::CallsNewPath(io.remote), now_ns));
        (scope.only.borrow().is_some() && !may_be_other_work).then_some(only)
    }

    /// Returns whether the habit is new.
    fn note(&mut self, thread: ThreadId, habit: Habit, now_ns: u64) -> bool {
        if self.habits.len() >= HABITS_MAX {
            // Short-lived clients must not crowd out the timers.
            self.habits.retain(|_, seen| seen.is_recurring());
            if self.habits.len() >= HABITS_MAX / 2 {
                self.habits.clear();
            }
        }
        let seen = self.habits.entry((thread, habit)).or_insert(Seen {
            first_ns: now_ns,
            last_ns: now_ns,
            count: 0,
        });
        (seen.last_ns, seen.count) = (now_ns, seen.count + 1);
        seen.count == 1
    }

    fn has(&self, thread: ThreadId, habit: Habit, now_ns: u64) -> bool {
        let count_min = if matches!(habit, Habit::CallsNewPath(_)) { VARIED_PATHS } else { 1 };
        self.habits
            .get(&(thread, habit))
            .filter(|seen| seen.count >= count_min)
            .is_some_and(|seen| seen.is_recurring() || now_ns < seen.last_ns + ONE_OFF_NS)
    }
}
