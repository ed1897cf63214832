// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Finds the process that started the current program, since a forked child may exit or overwrite its environment before the agent reads it.
#pragma once

#include "filter.h"

#define FORK_DEPTH_MAX 8

// `ebpf/src/origin.rs` reads this.
struct origin {
    u64 pid, version;
    char path[256];
};

static __always_inline void read_origin(struct origin *origin) {
    struct task_struct *task = current_task();
    struct mm_struct *mm = BPF_CORE_READ(task, mm);
    // The path that exec was given follows the environment, where no process title reaches.
    bpf_probe_read_user_str(origin->path, sizeof(origin->path), (void *)BPF_CORE_READ(mm, env_end));
    // A fork shares the open executable, and exec opens it anew. An exiting process has none.
    struct file *file = BPF_CORE_READ(mm, exe_file);
    task = BPF_CORE_READ(task, group_leader);
    u64 exec_id = BPF_CORE_READ(task, self_exec_id);
    for (int i = 0; i < FORK_DEPTH_MAX && BPF_CORE_READ(task, parent_exec_id) == exec_id; i++) {
        struct task_struct *parent = BPF_CORE_READ(task, real_parent, group_leader);
        if (BPF_CORE_READ(parent, self_exec_id) != exec_id || (file && BPF_CORE_READ(parent, mm, exe_file) != file))
            break;
        task = parent;
    }
    origin->pid = visible_pid(task);
    origin->version = BPF_CORE_READ(task, start_time) + exec_id;
}
