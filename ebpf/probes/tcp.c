// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Reports the TCP connections of observed processes. `ebpf/src/tcp.rs` decodes the records.
//
// Nothing runs per packet. The kernel counts bytes and retransmissions in each socket anyway, so they are read when its state changes,
// and when the agent scans all sockets. Each record has the totals, so a later one makes up for a lost one.
//
// Most changes of state happen in an interrupt, where the current process is unrelated. So a socket gets its process in connect(),
// from its listener, or from a scan.

#include "sock.h"
#include "syscall.h"

enum sock_flags { SOCK_DONE };

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)

struct bpf_iter_meta {
    struct seq_file *seq;
};

struct bpf_iter__task_file {
    struct bpf_iter_meta *meta;
    struct task_struct *task;
    struct file *file;
};

#pragma clang attribute pop

enum { EPERM = 1, EACCES = 13, EADDRNOTAVAIL = 99, ENETUNREACH = 101, ECONNRESET = 104, EHOSTUNREACH = 113, EINPROGRESS = 115 };

enum drop { DROP_RING_FULL = 1, DROP_MAP_FULL };

enum phase { PHASE_CONNECTING, PHASE_OPEN, PHASE_FAILED, PHASE_CLOSED };

struct tracked {
    // When the socket was first seen. Only connect() notes the inode.
    u64 since, inode;
    u32 pid;
    u16 error;
    u8 phase;
    bool is_server;
};

struct record {
    u64 sk, time;
    struct tracked tracked;
    u64 sent, received;
    // The smoothed round-trip time is in eighths of a microsecond.
    u32 retransmissions, rtt;
    struct endpoints endpoints;
};

struct {
    __uint(type, BPF_MAP_TYPE_RINGBUF);
    __uint(max_entries, 2 << 20);
} records SEC(".maps");

// By the address of the `struct sock`. An entry outlasts the close, so that a concurrent scan does not take the socket for a new one.
struct {
    __uint(type, BPF_MAP_TYPE_HASH);
    __uint(map_flags, BPF_F_NO_PREALLOC);
    __uint(max_entries, 65536);
    __type(key, u64);
    __type(value, struct tracked);
} sockets SEC(".maps");

struct listener {
    u64 sk, pid;
};

// A key has no remote end.
struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 4096);
    __type(key, struct endpoints);
    __type(value, struct listener);
} listeners SEC(".maps");

static __always_inline bool is_tcp(struct sock *sk) {
    u16 family = BPF_CORE_READ(sk, __sk_common.skc_family);
    return (family == AF_INET || family == AF_INET6) && BPF_CORE_READ(sk, sk_type) == SOCK_STREAM && BPF_CORE_READ(sk, sk_protocol) == IPPROTO_TCP;
}

// A file's TCP socket, or null.
static __always_inline struct sock *tcp_of(struct file *file) {
    if ((BPF_CORE_READ(file, f_inode, i_mode) & S_IFMT) != S_IFSOCK)
        return 0;
    struct socket *socket = BPF_CORE_READ(file, private_data);
    struct sock *sk = BPF_CORE_READ(socket, sk);
    return is_tcp(sk) ? sk : 0;
}

static __always_inline void read_key(struct endpoints *key, struct sock *sk) {
    read_endpoints(key, sk);
    key->remote_port = 0;
    __builtin_memset(key->remote, 0, sizeof(key->remote));
}

static __always_inline void add_listener(struct sock *sk, u32 pid) {
    struct endpoints key = {};
    read_key(&key, sk);
    struct listener listener = {(u64)sk, pid};
    if (pid)
        bpf_map_update_elem(&listeners, &key, &listener, BPF_ANY);
}

static __always_inline void remove_listener(struct sock *sk) {
    struct endpoints key = {};
    read_key(&key, sk);
    struct listener *listener = bpf_map_lookup_elem(&listeners, &key);
    // With SO_REUSEPORT, it may be another's.
    if (listener && listener->sk == (u64)sk)
        bpf_map_delete_elem(&listeners, &key);
}

// The process that listens on a socket's own address, or on the wildcard address of its family.
static __always_inline u32 listening_pid(struct sock *sk) {
    struct endpoints key = {};
    read_key(&key, sk);
    struct listener *listener = bpf_map_lookup_elem(&listeners, &key);
    if (!listener) {
        __builtin_memset(key.local, 0, sizeof(key.local));
        if (BPF_CORE_READ(sk, __sk_common.skc_family) == AF_INET)
            map_ipv4(key.local, 0);
        listener = bpf_map_lookup_elem(&listeners, &key);
    }
    return listener ? listener->pid : 0;
}

// Returns the socket's entry, which another CPU may have added first. Without a pid it adds none.
static __always_inline struct tracked *track(struct sock *sk, struct tracked *new) {
    if (!new->pid)
        return 0;
    new->since = bpf_ktime_get_ns();
    bpf_map_update_elem(&sockets, &sk, new, BPF_NOEXIST);
    struct tracked *tracked = bpf_map_lookup_elem(&sockets, &sk);
    if (!tracked)
        count_drop(DROP_MAP_FULL);
    return tracked;
}

// Completes a record that has `sk` and `tracked`.
__noinline int measure(struct record *record) {
    if (!record)
        return 0;
    struct sock *sk = (struct sock *)record->sk;
    struct tcp_sock *tcp = (struct tcp_sock *)sk;
    record->time = bpf_ktime_get_ns();
    read_endpoints(&record->endpoints, sk);
    record->retransmissions = BPF_CORE_READ(tcp, total_retrans);
    record->rtt = BPF_CORE_READ(tcp, srtt_us);
    // The first includes the SYN and the FIN. The second counts a segment again if the host has dropped it.
    u64 sequenced = BPF_CORE_READ(tcp, bytes_acked) + (u32)(BPF_CORE_READ(tcp, snd_nxt) - BPF_CORE_READ(tcp, snd_una));
    u64 transmitted = BPF_CORE_READ(tcp, bytes_sent) - BPF_CORE_READ(tcp, bytes_retrans);
    record->sent = sequenced < transmitted ? sequenced : transmitted;
    u64 received = BPF_CORE_READ(tcp, bytes_received);
    u64 fin = BPF_CORE_READ(sk, __sk_common.skc_flags) >> bpf_core_enum_value(enum sock_flags, SOCK_DONE) & 1;
    record->received = received ? received - fin : 0;
    return 0;
}

static __always_inline void submit(struct record *record) {
    if (bpf_ringbuf_output(&records, record, sizeof(*record), BPF_RB_NO_WAKEUP))
        count_drop(DROP_RING_FULL);
}

static __always_inline void report(struct sock *sk, struct tracked *tracked, enum phase phase) {
    tracked->phase = phase;
    struct record record = {.sk = (u64)sk, .tracked = *tracked};
    measure(&record);
    submit(&record);
}

static __always_inline void report_end(struct sock *sk, struct tracked *tracked, int before) {
    u16 soft_error = before == TCP_SYN_SENT ? BPF_CORE_READ(sk, sk_err_soft) ?: tracked->error : 0;
    tracked->error = BPF_CORE_READ(sk, sk_err) ?: soft_error;
    // It has sent no FIN, so it sends a reset.
    if (!tracked->error && (before == TCP_ESTABLISHED || before == TCP_CLOSE_WAIT))
        tracked->error = ECONNRESET;
    report(sk, tracked, before == TCP_SYN_SENT ? PHASE_FAILED : PHASE_CLOSED);
}

SEC("raw_tp/inet_sock_set_state")
int tcp_state(struct bpf_raw_tracepoint_args *context) {
    struct sock *sk = (struct sock *)context->args[0];
    int before = context->args[1], after = context->args[2];
    if ((after > TCP_SYN_RECV && after != TCP_CLOSE && after != TCP_LISTEN) || !is_tcp(sk))
        return 0;
    struct tracked *tracked = bpf_map_lookup_elem(&sockets, &sk);
    // The socket, or its memory, is used again.
    if (tracked && (after == TCP_SYN_SENT || before == TCP_LISTEN))
        bpf_map_delete_elem(&sockets, &sk);
    if (after == TCP_SYN_SENT) {
        track(sk, &(struct tracked){.pid = traced_pid(), .inode = BPF_CORE_READ(sk, sk_socket, file, f_inode, i_ino)});
    } else if (after == TCP_LISTEN) {
        add_listener(sk, traced_pid());
    } else if (after == TCP_ESTABLISHED) {
        if (!tracked && before == TCP_SYN_RECV)
            tracked = track(sk, &(struct tracked){.pid = listening_pid(sk), .phase = PHASE_OPEN, .is_server = true});
        if (tracked)
            report(sk, tracked, PHASE_OPEN);
    } else if (after == TCP_CLOSE && before == TCP_LISTEN) {
        remove_listener(sk);
    } else if (after == TCP_CLOSE && tracked && tracked->phase < PHASE_FAILED) {
        // It got no local port, which `tcp_connect_exit` reports.
        if (before == TCP_SYN_SENT && !BPF_CORE_READ((struct tcp_sock *)sk, segs_out))
            bpf_map_delete_elem(&sockets, &sk);
        else
            report_end(sk, tracked, before);
    }
    return 0;
}

SEC("raw_tp/tcp_destroy_sock")
int tcp_destroy(struct bpf_raw_tracepoint_args *context) {
    struct sock *sk = (struct sock *)context->args[0];
    struct tracked *tracked = bpf_map_lookup_elem(&sockets, &sk);
    if (!tracked)
        return 0;
    // The kernel skips `tcp_state` in an interrupt of that same program.
    if (tracked->phase < PHASE_FAILED)
        report_end(sk, tracked, tracked->phase == PHASE_OPEN ? TCP_CLOSE : TCP_SYN_SENT);
    bpf_map_delete_elem(&sockets, &sk);
    return 0;
}

// Sees the failures that change no state.
SEC("tp_btf/sys_exit")
int tcp_connect_exit(struct bpf_raw_tracepoint_args *context) {
    long error = -context->args[1];
    if (error != EINPROGRESS && error != ENETUNREACH && error != EHOSTUNREACH && error != EADDRNOTAVAIL && error != EPERM && error != EACCES)
        return 0;
    struct registers *r = (struct registers *)context->args[0];
    if (CALL_NUMBER(r) != CONNECT || !IS_64_BIT(r))
        return 0;
    struct file *file = file_of(CALL_DESCRIPTOR(r));
    struct sock *sk = tcp_of(file);
    struct tracked *tracked = bpf_map_lookup_elem(&sockets, &sk);
    // A firewall on this host rejects during connect(), which leaves only a soft error. The client clears that by reading it.
    int soft_error = BPF_CORE_READ(sk, sk_err_soft);
    if (tracked && soft_error)
        tracked->error = soft_error;
    // Without a route, a local port or permission, nothing was sent.
    u32 pid = sk && !tracked && error != EINPROGRESS ? traced_pid() : 0;
    if (!pid)
        return 0;
    struct record record = {.sk = (u64)sk, .tracked = {bpf_ktime_get_ns(), BPF_CORE_READ(file, f_inode, i_ino), pid, error, PHASE_FAILED}};
    measure(&record);
    read_remote(&record.endpoints, CALL_ARGUMENT(r, 1));
    submit(&record);
    return 0;
}

#define ANCESTORS_MAX 4
#define INIT_PID 1

// Whether the process that is noted for a listener has passed it down to this task, which may exit at any moment.
// The host's init does not count, since it opens sockets for its services.
__noinline int has_inherited(u64 address, u64 sk) {
    struct task_struct *task = (struct task_struct *)address;
    struct endpoints key = {};
    read_key(&key, (struct sock *)sk);
    struct listener *listener = bpf_map_lookup_elem(&listeners, &key);
    if (!listener || listener->sk != sk)
        return false;
    for (int i = 0; i < ANCESTORS_MAX; i++) {
        task = BPF_CORE_READ(task, real_parent);
        if (BPF_CORE_READ(task, tgid) > INIT_PID && visible_pid(task) == listener->pid)
            return true;
    }
    return false;
}

// Visits each open file of each process, so it reports a shared socket repeatedly.
SEC("iter/task_file")
int tcp_scan(struct bpf_iter__task_file *context) {
    // Read as numbers, since a global function takes no typed pointer.
    u64 task = (u64)BPF_CORE_READ(context, task);
    struct sock *sk = tcp_of(BPF_CORE_READ(context, file));
    if (!sk)
        return 0;
    // It may have opted out since it opened the socket.
    if (is_in_cgroups(task, EXCLUDED)) {
        remove_listener(sk);
        bpf_map_delete_elem(&sockets, &sk);
        return 0;
    }
    u8 state = BPF_CORE_READ(sk, __sk_common.skc_state);
    if (state == TCP_LISTEN && !has_inherited(task, (u64)sk))
        add_listener(sk, traced_pid_of(task));
    if (state == TCP_LISTEN || state == TCP_CLOSE)
        return 0;
    enum phase phase = state == TCP_SYN_SENT ? PHASE_CONNECTING : PHASE_OPEN;
    struct tracked *tracked = bpf_map_lookup_elem(&sockets, &sk);
    if (!tracked) {
        // An accepted socket inherits the backlog of its listener, but that may be 0.
        bool is_server = BPF_CORE_READ(sk, sk_max_ack_backlog) || listening_pid(sk);
        tracked = track(sk, &(struct tracked){.pid = traced_pid_of(task), .phase = phase, .is_server = is_server});
    }
    if (!tracked || tracked->phase >= PHASE_FAILED)
        return 0;
    struct record record = {.sk = (u64)sk, .tracked = *tracked};
    record.tracked.phase = phase;
    measure(&record);
    bpf_seq_write(context->meta->seq, &record, sizeof(record));
    return 0;
}
