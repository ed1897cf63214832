//! Reserved space, holes and binary files.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    time::{Duration, UNIX_EPOCH},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{Rig, gzipped, numbered, text_of};
use crate::follower::Pace;

const GLOB: (&str, &str) = ("agent.logs.files", "/log/*");
const ENCODINGS: [fn(&str) -> Vec<u8>; 3] = [
    |text| text.into(),
    |text| utf16(text).flat_map(u16::to_le_bytes).collect(),
    |text| utf16(text).flat_map(u16::to_be_bytes).collect(),
];

/// A text that is not empty starts with a byte-order mark.
fn utf16(text: &str) -> impl Iterator<Item = u16> {
    (!text.is_empty()).then_some(0xfeff).into_iter().chain(text.encode_utf16())
}

fn open(rig: &Rig, path: &str) -> File {
    rig.append(path, "");
    File::options().write(true).open(rig.path(path)).unwrap()
}

#[test]
fn lines_written_into_reserved_space_arrive_once() {
    for case in 0..18 {
        let (encode, size, kills) =
            (ENCODINGS[case % 3], [8 << 10, 256 << 10, 3 << 20][case / 3 % 3], case >= 9);
        let mut rig = Rig::new(&[GLOB], "");
        rig.append("log/a", vec![0; size]);
        let file = open(&rig, "log/a");
        for count in [0, 30, 40, 300] {
            let text = numbered(0..count);
            for part in [&text[..text.len().saturating_sub(3)], &text] {
                file.write_all_at(&encode(part), 0).unwrap();
                // As with a memory map.
                file.set_modified(UNIX_EPOCH).unwrap();
                rig.tick();
            }
            if kills {
                rig.kill();
            }
            assert_eq!(text_of(&rig.settle(), "a"), text, "case {case}");
        }
        file.set_len(encode(&numbered(0..300)).len() as u64).unwrap();
        assert_eq!(rig.settle().len(), 300, "case {case}");
    }
}

#[test]
fn older_positions_after_nuls_resume_at_the_end_of_the_text() {
    for (encode, reserved) in [(ENCODINGS[0], 100_000), (ENCODINGS[0], 0), (ENCODINGS[1], 0)] {
        let mut rig = Rig::new(&[GLOB], "");
        rig.append("log/a", [encode(&numbered(0..30)), vec![0; reserved]].concat());
        rig.restore_older(&["log/a"]);
        rig.tick();
        open(&rig, "log/a").write_all_at(&encode(&numbered(0..40)), 0).unwrap();
        assert_eq!(text_of(&rig.settle(), "a"), numbered(30..40));
    }
}

#[test]
fn holes_are_not_read() {
    let mut rig = Rig::new(&[GLOB], "");
    let file = open(&rig, "log/a");
    // The writer keeps its offset through each truncation.
    for round in 1..4 {
        file.set_len(0).unwrap();
        file.write_all_at(b"first\ntorn", round << 36).unwrap();
        file.write_all_at("\u{feff}second\n".as_bytes(), (round << 36) + (1 << 35)).unwrap();
        assert!(!rig.step(Duration::from_secs(1), Pace::Read));
        assert_eq!(text_of(&rig.settle(), "a"), "first\ntorn\nsecond\n".repeat(round as usize));
    }
}

#[test]
fn binary_files_are_skipped_and_odd_texts_are_not() {
    let (mut rig, mut random) = (Rig::new(&[GLOB], ""), StdRng::seed_from_u64(1));
    for (name, at, bytes) in
        [("log/lastlog", 0, &b"abcdpts/0"[..]), ("log/faillog", 292_000, b"\x91\x05/kpts/0\0\0\0host")]
    {
        open(&rig, name).write_all_at(bytes, at).unwrap();
        open(&rig, name).set_len(500 << 30).unwrap();
    }
    rig.append(
        "log/wtmp",
        [&b"\x07\0\0\0\x91\x05\0\0pts/0"[..], &[0; 27], b"root", &[0; 340]].concat().repeat(500),
    );
    rig.append("log/unmarked", ENCODINGS[1](&"a line of UTF-16 without a mark\n".repeat(9)).split_off(2));
    rig.append("log/random", (0..200_000).map(|_| random.random()).collect::<Vec<u8>>());
    assert_eq!(rig.settle(), []);

    let odd = [
        ("nul", "a\0b\n"),
        ("fix", "8=F\x019=1\x011=a\x012=b\x013=c\x01\n"),
        ("colour", "\x1b[1ma\x08\x07\n"),
    ];
    odd.iter().for_each(|(name, text)| rig.append(&format!("log/{name}"), text));
    rig.append("crash", [&b"a\nto"[..], &[0; 300], b"b\n", &vec![0; 200_000], b"c\n\0\0"].concat());
    rig.append("log/old.gz", gzipped(&rig.path("crash")));
    fs::write(rig.path("log/wtmp"), "text now\n").unwrap();
    let lines = rig.settle();
    for (name, text) in odd.into_iter().chain([("old", "a\nto\nb\nc\n"), ("wtmp", "text now\n")]) {
        assert_eq!(text_of(&lines, name), text);
    }
}
