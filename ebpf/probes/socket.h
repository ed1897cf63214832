// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Sockets, and the events that carry their bytes. `ebpf/src/traffic/event.rs` decodes the events.
#pragma once

#include "origin.h"
#include "sock.h"

struct file___flags {
    unsigned int f_flags;
} __attribute__((preserve_access_index));

struct socket_alloc {
    struct inode vfs_inode;
} __attribute__((preserve_access_index));

enum drop { DROP_RING_FULL = 1, DROP_UNREADABLE, DROP_MAP_FULL, DROP_ENCRYPTED, DROP_NO_SOCKET };

enum kind { KIND_READ, KIND_WRITE, KIND_CLOSE, KIND_PROCESS, KIND_MAPPED, KIND_STREAM, KIND_TASK, KIND_BOUND };

enum {
    IS_SERVER = 1,
    IS_CLIENT = 2,
    IS_DATAGRAM = 4,
    // These are the first bytes of the connection, or of its TLS session.
    IS_FROM_START = 8,
    // Events of this connection were dropped before this one.
    IS_AFTER_LOSS = 16,
    // Of a close: which end closed first, if all that it sent has been reported.
    IS_ENDED_BY_PEER = 32,
    IS_ENDED_BY_SELF = 64,
};

enum mark {
    // The connection cannot be read, so the event has no payload.
    MARK_OPAQUE = 1,
    // Plaintext whose socket is not known yet. Its id is the `held_id` of its session.
    MARK_HELD = 2,
    // The thread's last record of KIND_TASK applies.
    MARK_TASK = 4,
};

// Each event has the addresses, so that the agent can forget a connection at any time. `captured` bytes end the record.
struct event {
    u64 time;
    // Twice the socket's inode, plus 1 for the plaintext of TLS.
    u64 id;
    u32 pid, length;
    struct endpoints endpoints;
    u16 captured;
    u8 kind, flags;
    bool is_goroutine, is_nonblocking;
    u8 marks, padding;
};

// The read of a request: the id and time of its event, and its HTTP/2 stream if that is known. The id 0 means none.
struct cause {
    u64 id, time;
    u32 stream;
    // A hash of the `go` statements that lead from the request's handler to this goroutine.
    u32 lineage;
};

// Starts the record of a read, a write or a stream. The id of a stream is its `length`.
struct header {
    struct event event;
    u64 initial, position, thread;
    struct cause cause;
    // When the bytes of a read reached the socket, or since when those of a write have waited for a handshake; or 0.
    u64 arrived;
};

struct connection {
    struct event event;
    // The sequence numbers of the client's first byte and of the server's.
    u64 initial;
    // The position up to which each direction has been reported, or 0 if it is unknown. It is a TCP sequence number that does not wrap,
    // except under TLS (`tls.h`).
    u64 next[2];
    // The TLS session that uses the socket.
    u64 session;
    // Why a thread has made the last call on it.
    struct cause cause;
    // When the ciphertext arrived that is not decrypted yet, or a client sent its hello, or 0; and the last call with ciphertext or an opaque event.
    u64 arrived, active;
    // The process in whose entry of `unclaimed` it counts, or 0.
    u32 unclaimed_in;
    // Nothing was read since that call connected or began to write.
    bool is_calling;
    // 1 plus the kind of the last plaintext of TLS, and of the last opaque event.
    u8 turn, opaque_turn;
    // That event was small.
    bool was_control;
    // The client's calls in this opaque turn that may each be a request. It stops at BURST_CALLS_MAX.
    u8 burst_calls;
    // System calls since the start, or since TLS began. After 255, it repeats its last REVIEW_CALLS values.
    u8 calls;
    // IS_ENDED_BY_PEER or IS_ENDED_BY_SELF, once an end has closed; not the latter if a write was missed.
    u8 ending;
    bool is_ignored, was_seen_from_start, has_kernel_tls, is_session_proven, has_left_established;
};

#define RING_BYTES (8 << 20)
#define CHUNK_BYTES 8192
// From the start of a system call, while the ring has room. Of the rest, only the last chunk is copied.
#define CAPTURED_BYTES_MAX (128 * CHUNK_BYTES)
#define VECTORS_MAX 1024

struct {
    __uint(type, BPF_MAP_TYPE_RINGBUF);
    __uint(max_entries, RING_BYTES);
} events SEC(".maps");

// By the address of the `struct sock`, so every descriptor of a socket finds the same entry.
struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 32768);
    __type(key, u64);
    __type(value, struct connection);
} connections SEC(".maps");

// The ids whose bytes the agent has no use for.
struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 8192);
    __type(key, u64);
    __type(value, u8);
} ignored SEC(".maps");

// The processes that the agent has been told about, each with a number that changes when its pid is reused or it calls exec.
struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 8192);
    __type(key, u32);
    __type(value, u64);
} announced SEC(".maps");

// Linux 6.1 accepts no key that lies in the argument of a global function.
static __always_inline struct connection *find_connection(u64 sk) { return bpf_map_lookup_elem(&connections, &sk); }

// A socket is the start of an allocation that also has its inode.
static __always_inline u64 socket_id(u64 socket) { return BPF_CORE_READ((struct socket_alloc *)socket, vfs_inode.i_ino) * 2; }

static __always_inline u64 *next_of(struct connection *connection, u8 kind) {
    return kind == KIND_READ ? &connection->next[KIND_READ] : &connection->next[KIND_WRITE];
}

static __always_inline u32 sequence_now(u64 sk, u8 kind) {
    struct tcp_sock *tcp = (struct tcp_sock *)sk;
    return kind == KIND_READ ? BPF_CORE_READ(tcp, copied_seq) : BPF_CORE_READ(tcp, write_seq);
}

// The tick of the last wakeup.
u64 woken = 0;

// A wakeup costs more than an event. The agent polls, and is woken only if the ring fills up, at most once in a tick.
static __always_inline void submit(struct event *event) {
    u64 tick = bpf_jiffies64();
    bool is_due = tick != woken && bpf_ringbuf_query(&events, BPF_RB_AVAIL_DATA) > RING_BYTES / 8;
    if (is_due)
        woken = tick;
    bpf_ringbuf_submit(event, is_due ? BPF_RB_FORCE_WAKEUP : BPF_RB_NO_WAKEUP);
}

// The bytes of one call. They go straight to the ring: a buffer per CPU would be unsafe where probes are preempted.
struct transfer {
    struct header header;
    // To pass over, to report, and to copy at most.
    u32 skip, left, budget;
    // The call has not run yet, so its pages may be absent. Then the rest is left to its return.
    bool is_early;
    bool has_stopped, has_lost;
    u8 first_flags;
};

#define RESERVE(size)                                                                     \
    ({                                                                                    \
        header = bpf_ringbuf_reserve(&events, sizeof(*header) + size, 0);                 \
        asm volatile("" : "+r"(captured));                                                \
        header && captured <= size ? bpf_probe_read_user(header + 1, captured, from) : 0; \
    })

// Reports `length` bytes in one event. With `address` 0 it copies none.
__noinline int emit(struct transfer *transfer, u64 address, u64 length) {
    if (!transfer || transfer->has_stopped)
        return 0;
    u64 captured = !address ? 0 : length < CHUNK_BYTES ? length : CHUNK_BYTES;
    void *from = (void *)address;
    struct header *header;
    long error = captured <= 56     ? RESERVE(56)
                 : captured <= 184  ? RESERVE(184)
                 : captured <= 512  ? RESERVE(512)
                 : captured <= 2048 ? RESERVE(2048)
                                    : RESERVE(CHUNK_BYTES);
    if (!header) {
        transfer->has_stopped = true;
        if (!transfer->is_early) {
            transfer->has_lost = true;
            count_drop(DROP_RING_FULL);
        }
        return 0;
    }
    if (error && transfer->is_early) {
        transfer->has_stopped = true;
        bpf_ringbuf_discard(header, BPF_RB_NO_WAKEUP);
        return 0;
    }
    *header = transfer->header;
    header->event.length = length;
    header->event.captured = error ? 0 : captured;
    submit(&header->event);
    if (transfer->header.position)
        transfer->header.position += length;
    if (error)
        count_drop(DROP_UNREADABLE);
    transfer->header.event.flags &= ~(IS_FROM_START | IS_AFTER_LOSS);
    transfer->left -= length;
    transfer->budget -= captured < transfer->budget ? captured : transfer->budget;
    return 0;
}

// Once the budget is spent, passes over all but the last chunk, which may hold what follows a large body, such as gRPC's status.
// Returns how many of the current buffer's `length` bytes that takes.
__noinline int pass_to_tail(struct transfer *transfer, u64 length) {
    if (!transfer || transfer->budget || transfer->left <= CHUNK_BYTES)
        return 0;
    u32 passed = transfer->left - CHUNK_BYTES, here = passed < length ? passed : length;
    emit(transfer, 0, passed);
    transfer->skip = passed - here;
    return here;
}

__noinline int emit_buffer(struct transfer *transfer, u64 address, u64 length) {
    if (!transfer)
        return 0;
    u64 offset = length < transfer->skip ? length : transfer->skip;
    transfer->skip -= offset;
    for (int i = 0; i < CAPTURED_BYTES_MAX / CHUNK_BYTES + 2 && offset < length && transfer->left; i++) {
        offset += pass_to_tail(transfer, length - offset);
        if (offset >= length)
            break;
        u64 chunk = length - offset < transfer->left ? length - offset : transfer->left;
        emit(transfer, address + offset, chunk < CHUNK_BYTES ? chunk : CHUNK_BYTES);
        offset += CHUNK_BYTES;
    }
    return 0;
}

struct user_iovec {
    u64 base, length;
};

__noinline int emit_vectors(struct transfer *transfer, u64 address, u64 count) {
    if (!transfer)
        return 0;
    for (u64 i = 0; i < VECTORS_MAX && i < count && transfer->left && !transfer->has_stopped; i++) {
        struct user_iovec vector;
        if (bpf_probe_read_user(&vector, sizeof(vector), (struct user_iovec *)address + i))
            break;
        emit_buffer(transfer, vector.base, vector.length);
    }
    return 0;
}

#define NAME_BYTES 128

// Names a process before its first event, since it may have exited when the agent reads that.
__noinline int announce(u32 pid) {
    struct task_struct *task = current_task();
    u64 version = BPF_CORE_READ(task, group_leader, start_time) + BPF_CORE_READ(task, self_exec_id);
    u64 *known = bpf_map_lookup_elem(&announced, &pid);
    if (known && *known == version)
        return 0;
    struct event *event = bpf_ringbuf_reserve(&events, sizeof(*event) + 3 * NAME_BYTES + sizeof(struct origin), 0);
    if (!event)
        return 0;
    *event = (struct event){.pid = pid, .kind = KIND_PROCESS, .captured = 3 * NAME_BYTES + sizeof(struct origin)};
    char *names = (char *)(event + 1);
    struct css_set *set = BPF_CORE_READ(task, cgroups);
    struct cgroup *own = CONTROLLER_CGROUP(set, memory_cgrp_id);
    bpf_probe_read_kernel_str(names, NAME_BYTES, BPF_CORE_READ(task, mm, exe_file, f_path.dentry, d_name.name));
    bpf_probe_read_kernel_str(names + NAME_BYTES, NAME_BYTES, BPF_CORE_READ(own, self.parent, cgroup, kn, name));
    bpf_probe_read_kernel_str(names + 2 * NAME_BYTES, NAME_BYTES, BPF_CORE_READ(own, kn, name));
    read_origin((struct origin *)(names + 3 * NAME_BYTES));
    bpf_ringbuf_submit(event, BPF_RB_FORCE_WAKEUP);
    bpf_map_update_elem(&announced, &pid, &version, BPF_ANY);
    return 0;
}

static __always_inline void finish(struct transfer *transfer, struct connection *connection) {
    if (transfer->left && !transfer->is_early)
        emit(transfer, 0, transfer->left);
    // Another thread may use the other direction, so only changes are written.
    if (transfer->has_lost)
        connection->event.flags = (connection->event.flags & ~IS_FROM_START) | IS_AFTER_LOSS;
    else if (transfer->first_flags != transfer->header.event.flags)
        connection->event.flags = transfer->header.event.flags;
}

static __always_inline void emit_close(struct connection *connection) {
    // Without a pid, the agent has not heard of it.
    if (!connection->event.pid)
        return;
    struct event *event = bpf_ringbuf_reserve(&events, sizeof(*event), 0);
    if (!event)
        return count_drop(DROP_RING_FULL);
    *event = connection->event;
    event->time = bpf_ktime_get_ns();
    event->kind = KIND_CLOSE;
    submit(event);
}
