//! Real journal files, compared with `journalctl`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::executor::block_on;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::Value;
use sextant_agent_source::now_ns;
use sextant_testkit::{eventually, kube::output, needs};
use tokio::{runtime::Runtime, sync::watch};

use super::Rig;
use crate::{Rules, SOURCES, fuzz_journal, journal::JournalReader, testing::SentLine};

const MACHINE: &str = "log/journal/0123456789abcdef0123456789abcdef";

fn rig() -> (Rig, PathBuf) {
    let rig = Rig::new(&[("agent.logs.journal", "true")], "");
    let dir = rig.path(&format!("var/{MACHINE}"));
    fs::create_dir_all(&dir).unwrap();
    (rig, dir)
}

/// An entry in the export format.
fn entry(time_us: i64, monotonic_us: i64, message: &str) -> String {
    let (boot, unit, priority) = ("1".repeat(32), monotonic_us % 2, monotonic_us % 8);
    format!(
        "__REALTIME_TIMESTAMP={time_us}\n__MONOTONIC_TIMESTAMP={monotonic_us}\n_BOOT_ID={boot}\n\
         _SYSTEMD_UNIT=u{unit}.service\nPRIORITY={priority}\nMESSAGE={message}\n\n"
    )
}

fn write(path: &Path, flags: &[&str], export: &str) {
    let mut command = Command::new("systemd-journal-remote");
    let is_compact = if flags.is_empty() { "1" } else { "0" };
    output(
        command.env("SYSTEMD_JOURNAL_COMPACT", is_compact).args(flags).arg("-o").arg(path).arg("-"),
        export,
    )
    .unwrap();
}

fn while_running(rig: &Rig, act: impl FnOnce()) {
    let (runtime, (stop, stopped)) = (Runtime::new().unwrap(), watch::channel(false));
    let source = (SOURCES[0].open)(&rig.context).unwrap().unwrap();
    let running = runtime.spawn(async move { source.run(stopped).await });
    act();
    stop.send_replace(true);
    runtime.block_on(running).unwrap().unwrap();
}

fn wait_for(rig: &Rig, count: usize) -> Vec<SentLine> {
    eventually(|| Some(rig.lines()).filter(|lines| lines.len() >= count).ok_or("too few".to_owned()))
}

/// Returns the number of entries.
fn compare(rig: &Rig, dir: &Path) -> usize {
    let json = output(Command::new("journalctl").args(["--all", "-o", "json", "-D"]).arg(dir), "").unwrap();
    let fields = ["_SYSTEMD_UNIT", "__REALTIME_TIMESTAMP", "PRIORITY", "MESSAGE"];
    let entry = |line| serde_json::from_str::<Value>(line).unwrap();
    let mut expected: Vec<_> =
        json.lines().map(entry).map(|e| fields.map(|f| e[f].as_str().unwrap().to_owned())).collect();
    expected.sort_by_key(|entry| entry[..2].to_vec());
    let mut lines = wait_for(rig, expected.len());
    lines.sort_by_key(|line| (line.labels["unit"].clone(), line.time_ns));
    assert!(lines.windows(2).all(|pair| pair[0].time_ns != pair[1].time_ns));
    let found = lines.into_iter().map(|line| {
        let time = (line.time_ns / 1000).to_string();
        [line.labels["unit"].clone(), time, line.metadata["priority"].clone(), line.text]
    });
    assert_eq!(found.collect::<Vec<_>>(), expected);
    expected.len()
}

#[needs(program = "systemd-journal-remote", program = "journalctl")]
#[test]
fn entries_equal_journalctls_across_restarts_and_clock_steps() {
    let ((rig, dir), now_us, mut written) = (rig(), now_ns() / 1000, 0);
    let mut append = |file: &str, seconds: i64| {
        let next = |_| {
            written += 1;
            // Long fields are compressed.
            let message =
                if written % 10 == 0 { format!("{written} ü").repeat(500) } else { "again".to_owned() };
            entry(now_us + seconds * 1_000_000 + written / 3, written, &message)
        };
        write(&dir.join(file), &[], &(0..30).map(next).collect::<String>());
    };
    append("a.journal", -300);
    while_running(&rig, || {
        assert_eq!(compare(&rig, &dir), 30);
        append("a.journal", 3600);
        append("b.journal", -200);
        assert_eq!(compare(&rig, &dir), 90);
    });
    append("b.journal", -100);
    fs::rename(dir.join("b.journal"), dir.join("b@1.journal~")).unwrap();
    append("b.journal", -7200);
    while_running(&rig, || assert_eq!(compare(&rig, &dir), 150));
}

#[needs(program = "systemd-journal-remote")]
#[test]
fn entries_that_are_flushed_to_disk_are_not_repeated() {
    let ((rig, dir), now_us) = (rig(), now_ns() / 1000);
    let volatile = rig.path(&format!("run/{MACHINE}"));
    fs::create_dir_all(&volatile).unwrap();
    let entries =
        [(1, "0"), (2, "a"), (4, "b"), (4, "c"), (6, "d")].map(|(at, text)| entry(now_us + at, at, text));
    write(&volatile.join("system.journal"), &[], &entries[1..3].concat());
    while_running(&rig, || drop(wait_for(&rig, 2)));
    write(&dir.join("system.journal"), &[], &entries.concat());
    fs::remove_dir_all(volatile).unwrap();
    while_running(&rig, || drop(wait_for(&rig, 5)));
    let mut texts = Vec::from_iter(rig.lines().into_iter().map(|line| line.text));
    texts.sort();
    assert_eq!(texts.concat(), "0abcd");
}

#[needs(program = "systemd-journal-remote")]
#[test]
fn only_the_named_units_are_collected() {
    let (rig, now_us) = (Rig::new(&[("agent.logs.journal-units", "u,u1")], ""), now_ns() / 1000);
    let dir = rig.path(&format!("var/{MACHINE}"));
    fs::create_dir_all(&dir).unwrap();
    write(
        &dir.join("system.journal"),
        &[],
        &[1, 2, 3].map(|at| entry(now_us + at, at, &at.to_string())).concat(),
    );
    while_running(&rig, || drop(wait_for(&rig, 2)));
    assert_eq!(Vec::from_iter(rig.lines().into_iter().map(|line| line.text)), ["1", "3"]);
}

/// Current versions of systemd write only zstd, so this compresses fields in place.
#[needs(program = "systemd-journal-remote", program = "journalctl", program = "xz")]
#[test]
fn older_formats_are_read_and_damage_is_survived() {
    let (rig, dir) = rig();
    let (path, [first, second]) = (dir.join("a.journal"), ["xz ", "lz4 "].map(|text| text.repeat(300) + "."));
    let now_us = now_ns() / 1000;
    write(&path, &["--compress=no"], &(entry(now_us, 1, &first) + &entry(now_us + 1, 2, &second)));
    let [first, second] = [first, second].map(|text| format!("MESSAGE={text}").into_bytes());
    fs::write(rig.path("field"), &first).unwrap();
    let xz = Command::new("xz").args(["-1", "--check=none", "--stdout"]).arg(rig.path("field")).output();
    let lz4 = [(second.len() as u64).to_le_bytes().to_vec(), lz4_flex::block::compress(&second)].concat();
    let mut bytes = fs::read(&path).unwrap();
    for (field, flag, compressed) in [(first, 1, xz.unwrap().stdout), (second, 2, lz4)] {
        let at = memchr::memmem::find(&bytes, &field).unwrap();
        bytes[at..][..compressed.len()].copy_from_slice(&compressed);
        bytes[at - 56..][..8].copy_from_slice(&(64 + compressed.len() as u64).to_le_bytes());
        bytes[at - 63] = flag;
        bytes[12] |= flag;
    }
    fs::write(&path, &bytes).unwrap();
    while_running(&rig, || assert_eq!(compare(&rig, &dir), 2));

    let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    bytes.truncate(used[used.len() - 1] + 64);
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..200 {
        let mut damaged = bytes.clone();
        for _ in 0..8 {
            damaged[used[random.random_range(0..used.len())] + random.random_range(0..8)] = random.random();
        }
        fuzz_journal(&damaged);
    }
}

#[needs(program = "systemd-journal-remote")]
#[test]
fn the_parts_of_a_containers_line_are_joined() {
    let ((rig, dir), part) = (rig(), "\nCONTAINER_PARTIAL_MESSAGE=true");
    let messages = [
        format!("a\nCONTAINER_NAME=docker{part}\nCONTAINER_PARTIAL_LAST=false"),
        format!("x\nCONTAINER_NAME=podman{part}"),
        format!("b\nCONTAINER_NAME=docker{part}\nCONTAINER_PARTIAL_LAST=true"),
        "y\nCONTAINER_NAME=podman".to_owned(),
        format!("cut\nCONTAINER_NAME=docker{part}"),
    ];
    let export = String::from_iter((1..).zip(messages).map(|(n, text)| entry(now_ns() / 1000, 8 * n, &text)));
    write(&dir.join("a.journal"), &[], &export);
    while_running(&rig, || {
        let lines = wait_for(&rig, 3)
            .into_iter()
            .map(|line| format!("{} {}", line.metadata["container_name"], line.text));
        assert_eq!(Vec::from_iter(lines), ["docker ab", "podman xy", "docker cut"]);
    });
}

#[needs(program = "systemd-journal-remote")]
#[test]
fn a_line_is_joined_across_reads_and_restarts() {
    let ((rig, dir), now, now_us) = (rig(), Instant::now(), now_ns() / 1000);
    let open = || JournalReader::new(&rig.context, &Rules::open(&rig.context).unwrap(), Arc::default());
    let read = |reader: &mut JournalReader, n: i64, text: &str, is_last: bool| {
        let fields = format!("{text}\nCONTAINER_PARTIAL_MESSAGE=true\nCONTAINER_PARTIAL_LAST={is_last}");
        write(&dir.join("a.journal"), &[], &entry(now_us + n, 8 * n, &fields));
        reader.pass(now);
        let (request, checkpoints) = reader.take();
        block_on(rig.context.outbox.push(request, checkpoints)).unwrap();
    };
    let mut reader = open();
    read(&mut reader, 1, "a", false);
    read(&mut reader, 2, "b", false);
    read(&mut open(), 3, "c", true);
    read(&mut open(), 4, "d", true);
    assert_eq!(Vec::from_iter(rig.lines().into_iter().map(|line| line.text)), ["abc", "d"]);
}

#[needs(program = "systemd-journal-remote")]
#[test]
fn a_restart_waits_a_while_for_the_file_of_an_unfinished_line() {
    for (returns, expected) in [(true, "ab"), (false, "b")] {
        let ((rig, dir), now, now_us) = (rig(), Instant::now(), now_ns() / 1000);
        let open = || JournalReader::new(&rig.context, &Rules::open(&rig.context).unwrap(), Arc::default());
        let read = |reader: &mut JournalReader, seconds: u64| {
            reader.pass(now + Duration::from_secs(seconds));
            let (request, checkpoints) = reader.take();
            block_on(rig.context.outbox.push(request, checkpoints)).unwrap();
        };
        let (first, away) = (dir.join("a.journal"), rig.path("away"));
        write(&first, &[], &entry(now_us, 8, "a\nCONTAINER_PARTIAL_MESSAGE=true"));
        read(&mut open(), 0);
        write(&dir.join("b.journal"), &[], &entry(now_us + 1, 16, "b"));
        fs::rename(&first, &away).unwrap();
        // Reading the start of this file fails with EIO, even for root.
        std::os::unix::fs::symlink("/proc/self/mem", &first).unwrap();
        read(&mut open(), 0);
        let mut reader = open();
        read(&mut reader, 0);
        assert_eq!(rig.lines().len(), 0);
        if returns {
            fs::rename(&away, &first).unwrap();
        }
        read(&mut reader, 60);
        assert_eq!(Vec::from_iter(rig.lines().into_iter().map(|line| line.text)), [expected]);
    }
}
