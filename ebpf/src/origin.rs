//! Decodes `struct origin` of `origin.h`.

const PATH_BYTES: usize = 256;

/// The process that started a program: the observed one, or the ancestor from which it was forked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a> {
    /// 0 if it is outside the agent's PID namespace.
    pub pid: u32,
    /// Changes when the pid is reused or calls exec.
    pub version: u64,
    /// The path that exec was given. `None` while a process starts or exits, and empty if it is too long.
    pub path: Option<&'a [u8]>,
}

impl<'a> Origin<'a> {
    /// Also returns the bytes that follow.
    pub fn decode(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (pid, rest) = bytes.split_first_chunk()?;
        let (version, rest) = rest.split_first_chunk()?;
        let (path, rest) = rest.split_at_checked(PATH_BYTES)?;
        let length = path[..PATH_BYTES - 1].iter().position(|&byte| byte == 0);
        let path = (length != Some(0)).then(|| &path[..length.unwrap_or(0)]);
        Some((
            Self { pid: u64::from_ne_bytes(*pid) as u32, version: u64::from_ne_bytes(*version), path },
            rest,
        ))
    }
}
