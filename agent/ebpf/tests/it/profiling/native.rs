//! Programs in C.

use sextant_testkit::needs;

use super::Workload;

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn a_split_of_70_to_30_measures_within_5_points() {
    let workload = Workload::start("build shop -fomit-frame-pointer", "exec ./shop split");
    // 5 points are 4.9 standard deviations of 2,000 samples.
    let stacks = workload.profile().wait_for("shop", "main;split;", 2000);
    for (function, expected) in [("seventy", 70), ("thirty", 30)] {
        let share = stacks.count(&format!("main;split;{function};spin;")) * 100 / stacks.count("");
        assert!((share - expected).abs() <= 5, "{function} has {share}% of {stacks:#?}");
    }
    stacks.assert_most("", "_start;__libc_start_main");
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn unwinds_however_a_program_was_built() {
    let frame_pointers = "-O0 -fno-asynchronous-unwind-tables";
    let workload = Workload::start(
        &format!("build pointers {frame_pointers}; build fixed -no-pie; build static -static -DSTATIC"),
        "./pointers deep & ./fixed buffer & exec ./static split",
    );
    let profiler = workload.profile();
    // This stack is three times as long as the copy.
    let deep = format!("main;{}split;", "recurse;".repeat(101));
    profiler.wait_for("pointers", "spin;", 50).assert_most("spin;", &deep);
    profiler.wait_for("fixed", "spin;", 50).assert_most("spin;", "main;untouched_buffer;split;");
    profiler.wait_for("static", "spin;", 50).assert_most("spin;", ";main;split;");
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn kernel_and_vdso_frames_follow_user_frames() {
    let workload = Workload::start("build reader; build clock", "./clock time & exec ./reader kernel");
    let profiler = workload.profile();
    let stacks = profiler.wait_for("reader", "vfs_read;", 50);
    stacks.assert_most("vfs_read;", "main;read_zeros;read;");
    stacks.assert_most("vfs_read;", "ksys_read;vfs_read;");
    profiler.wait_for("clock", "main;tell_time;clock_gettime;", 50).assert_most("", "main;tell_time;");
    let frames = profiler.profiles().into_iter().flat_map(|profile| profile.frames);
    assert!(frames.filter(|frame| frame.file == "[vdso]").count() > 0);
}

#[needs(privilege = "bpf", program = "cc", program = "objcopy")]
#[test]
fn a_stripped_program_gets_names_from_its_debug_file_or_offsets() {
    let workload = Workload::start(
        "build full; build other -O1; mkdir .debug
        objcopy --only-keep-debug full .debug/linked.debug
        objcopy --strip-all --add-gnu-debuglink=.debug/linked.debug full linked
        objcopy --only-keep-debug other bare.debug
        objcopy --strip-all --add-gnu-debuglink=bare.debug full bare
        nm full | sed -n 's/^0*\\(.*\\) T spin$/\\1/p' >spin",
        "./linked split & exec ./bare split",
    );
    let profiler = workload.profile();
    profiler.wait_for("linked", "spin;", 50).assert_most("", "main;split;");
    // The debug file of `bare` belongs to another build.
    let spin = std::fs::read_to_string(workload.dir.path().join("spin")).unwrap();
    let spin = format!("bare+0x{};", spin.trim());
    profiler.wait_for("bare", &spin, 50).assert_most("", &spin);
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn follows_dlopen_and_exec() {
    let workload = Workload::start(
        "build first -no-pie; build next -no-pie -O1; build plugin.so -shared -fPIC -Dspin=plugin_spin",
        "exec ./first change",
    );
    let profiler = workload.profile();
    profiler.wait_for("first", "main;until_exists;spin;", 10);
    workload.touch("load");
    profiler.wait_for("first", "main;until_exists;plugin_spin;", 10);
    workload.touch("exec");
    profiler.wait_for("next", "spin;", 50).assert_most("spin;", "main;untouched_buffer;split;");
}

#[needs(privilege = "bpf", program = "cc")]
#[test]
fn names_short_lived_and_deleted_programs() {
    let workload = Workload::start(
        "build brief; cp brief deleted",
        "exec 3<deleted; rm deleted; /proc/self/fd/3 split & while :; do ./brief brief; done",
    );
    let profiler = workload.profile();
    profiler.wait_for("deleted", "main;split;seventy;spin;", 10);
    profiler.wait_for("brief", "main;briefly;spin;", 100);
}
