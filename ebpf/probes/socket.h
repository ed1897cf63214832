// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Sockets, and the events that carry their bytes. `ebpf/src/traffic/event.rs` decodes the events.
#pragma once

#include "origin.h"

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)

struct in6_addr {
    u8 bytes[16];
};

struct net {
    struct ns_common ns;
};

typedef struct {
    struct net *net;
} possible_net_t;

struct sock_common {
    u32 skc_daddr, skc_rcv_saddr;
    u16 skc_dport, skc_family;
    volatile unsigned char skc_state;
    possible_net_t skc_net;
    struct in6_addr skc_v6_daddr, skc_v6_rcv_saddr;
};

struct sock {
    struct sock_common __sk_common;
    u32 sk_max_ack_backlog;
    int sk_err;
    u16 sk_type, sk_protocol;
};

struct inet_sock {
    u16 inet_sport;
};

struct tcp_sock {
    u32 rcv_nxt, copied_seq, snd_una, write_seq;
    u64 bytes_received, bytes_acked;
};

struct socket {
    struct sock *sk;
};

#pragma clang attribute pop

enum { AF_INET = 2, AF_INET6 = 10, SOCK_STREAM = 1, SOCK_DGRAM = 2, IPPROTO_TCP = 6, IPPROTO_UDP = 17 };

enum drop { DROP_RING_FULL = 1, DROP_UNREADABLE, DROP_MAP_FULL, DROP_ENCRYPTED, DROP_NO_SOCKET };

enum kind { KIND_READ, KIND_WRITE, KIND_CLOSE, KIND_PROCESS, KIND_MAPPED };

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

// Each event has the addresses, so that the agent can forget a connection at any time. `captured` bytes follow it.
struct event {
    u64 time;
    // Twice the socket's inode, plus 1 for the plaintext of TLS.
    u64 id;
    u32 pid, length, network;
    u16 local_port, remote_port;
    u8 local[16], remote[16];
    u16 captured;
    u8 kind, flags;
    u32 padding;
};

struct connection {
    struct event event;
    // The TCP sequence number up to which each direction has been reported.
    u32 next[2];
    // The OpenSSL session that uses the socket.
    u64 ssl;
    // System calls since the start, or since TLS began. It stops at 255.
    u8 calls;
    // IS_ENDED_BY_PEER or IS_ENDED_BY_SELF, once an end has closed; not the latter if a write was missed.
    u8 ending;
    bool is_ignored, was_seen_from_start, has_kernel_tls;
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

// The ids that the agent has no use for.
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

static __always_inline void map_ipv4(u8 *address, u32 ipv4) {
    __builtin_memset(address, 0, 10);
    address[10] = address[11] = 0xff;
    __builtin_memcpy(address + 12, &ipv4, 4);
}

static __always_inline void read_addresses(struct event *event, struct sock *sk) {
    event->network = BPF_CORE_READ(sk, __sk_common.skc_net.net, ns.inum);
    event->local_port = BPF_CORE_READ((struct inet_sock *)sk, inet_sport);
    event->remote_port = BPF_CORE_READ(sk, __sk_common.skc_dport);
    if (BPF_CORE_READ(sk, __sk_common.skc_family) == AF_INET) {
        map_ipv4(event->local, BPF_CORE_READ(sk, __sk_common.skc_rcv_saddr));
        map_ipv4(event->remote, BPF_CORE_READ(sk, __sk_common.skc_daddr));
    } else if (bpf_core_field_exists(sk->__sk_common.skc_v6_daddr)) {
        bpf_core_read(event->local, 16, &sk->__sk_common.skc_v6_rcv_saddr);
        bpf_core_read(event->remote, 16, &sk->__sk_common.skc_v6_daddr);
    }
}

// A wakeup for each event would cost more than the event. The agent polls, and is woken only if the ring fills up.
static __always_inline void submit(struct event *event) {
    bool is_filling = bpf_ringbuf_query(&events, BPF_RB_AVAIL_DATA) > RING_BYTES / 8;
    bpf_ringbuf_submit(event, is_filling ? BPF_RB_FORCE_WAKEUP : BPF_RB_NO_WAKEUP);
}

// The bytes of one call. They go straight to the ring: a buffer per CPU would be unsafe where probes are preempted.
struct transfer {
    struct event event;
    // To pass over, to report, and to copy at most.
    u32 skip, left, budget;
    // The call has not run yet, so its pages may be absent. Then the rest is left to its return.
    bool is_early;
    bool has_stopped, has_lost;
    u8 first_flags;
};

#define RESERVE(size)                                                                  \
    ({                                                                                 \
        event = bpf_ringbuf_reserve(&events, sizeof(*event) + size, 0);                \
        asm volatile("" : "+r"(captured));                                             \
        event && captured <= size ? bpf_probe_read_user(event + 1, captured, from) : 0; \
    })

// Reports `length` bytes in one event. With `address` 0 it copies none.
__noinline int emit(struct transfer *transfer, u64 address, u64 length) {
    if (!transfer || transfer->has_stopped)
        return 0;
    u64 captured = !address ? 0 : length < CHUNK_BYTES ? length : CHUNK_BYTES;
    void *from = (void *)address;
    struct event *event;
    long error = captured <= 128 ? RESERVE(128) : captured <= 512 ? RESERVE(512) : captured <= 2048 ? RESERVE(2048) : RESERVE(CHUNK_BYTES);
    if (!event) {
        transfer->has_stopped = true;
        if (!transfer->is_early) {
            transfer->has_lost = true;
            count_drop(DROP_RING_FULL);
        }
        return 0;
    }
    if (error && transfer->is_early) {
        transfer->has_stopped = true;
        bpf_ringbuf_discard(event, BPF_RB_NO_WAKEUP);
        return 0;
    }
    *event = transfer->event;
    event->length = length;
    event->captured = error ? 0 : captured;
    submit(event);
    if (error)
        count_drop(DROP_UNREADABLE);
    transfer->event.flags &= ~(IS_FROM_START | IS_AFTER_LOSS);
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

// Prepares a transfer on a connection. Returns false if the agent has no use for it.
static __always_inline bool begin(struct transfer *transfer, struct connection *connection, u32 pid, u8 kind) {
    if (connection->is_ignored || bpf_map_lookup_elem(&ignored, &connection->event.id)) {
        connection->is_ignored = true;
        return false;
    }
    if (connection->event.pid != pid)
        announce(pid);
    connection->event.pid = pid;
    transfer->event = connection->event;
    transfer->event.time = bpf_ktime_get_ns();
    transfer->event.kind = kind;
    transfer->first_flags = transfer->event.flags;
    // Bulk data must not crowd out the requests of other connections.
    u64 used = bpf_ringbuf_query(&events, BPF_RB_AVAIL_DATA);
    transfer->budget = used > RING_BYTES / 2 ? CHUNK_BYTES : used > RING_BYTES / 4 ? CAPTURED_BYTES_MAX / 8 : CAPTURED_BYTES_MAX;
    return true;
}

static __always_inline void finish(struct transfer *transfer, struct connection *connection) {
    if (transfer->left && !transfer->is_early)
        emit(transfer, 0, transfer->left);
    // Another thread may use the other direction, so only changes are written.
    if (transfer->has_lost)
        connection->event.flags = (connection->event.flags & ~IS_FROM_START) | IS_AFTER_LOSS;
    else if (transfer->first_flags != transfer->event.flags)
        connection->event.flags = transfer->event.flags;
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
