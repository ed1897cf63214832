// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Copies the plaintext of OpenSSL's sessions. It reads none of OpenSSL's structures, which change between releases.
//
// A session belongs to the socket on which it makes system calls. If the program moves the ciphertext itself, as Node.js and asyncio
// do, it belongs to the TLS socket that its thread has read just before it is called, or writes just after.
#pragma once

#include "socket.h"

struct thread {
    // The session in SSL_read or SSL_write, and the one in SSL_do_handshake, which the others may call.
    u64 ssl, handshake;
    u64 buffer, length_address, time;
    // A TLS socket that was read since the last call of OpenSSL.
    u64 last_read;
    // A session without a socket that has written `unsent_length` bytes from `buffer`.
    u64 unsent;
    u32 unsent_length;
    u8 kind;
};

struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 8192);
    __type(key, u64);
    __type(value, struct thread);
} threads SEC(".maps");

struct session {
    u64 process, ssl;
};

// The key of each session's connection.
struct {
    __uint(type, BPF_MAP_TYPE_LRU_HASH);
    __uint(max_entries, 16384);
    __type(key, struct session);
    __type(value, u64);
} sessions SEC(".maps");

static __always_inline struct session session_key(u64 ssl) {
    return (struct session){bpf_get_current_pid_tgid() >> 32, ssl};
}

static __always_inline struct thread *find_thread(void) {
    u64 key = bpf_get_current_pid_tgid();
    return bpf_map_lookup_elem(&threads, &key);
}

static __always_inline struct thread *add_thread(void) {
    struct thread *thread = find_thread();
    if (thread)
        return thread;
    u64 key = bpf_get_current_pid_tgid();
    struct thread new = {};
    if (bpf_map_update_elem(&threads, &key, &new, BPF_ANY))
        count_drop(DROP_MAP_FULL);
    return find_thread();
}

static __always_inline struct connection *connection_of(u64 ssl) {
    struct session key = session_key(ssl);
    u64 *sk = bpf_map_lookup_elem(&sessions, &key);
    struct connection *connection = sk ? bpf_map_lookup_elem(&connections, sk) : 0;
    return connection && connection->ssl == ssl ? connection : 0;
}

static __always_inline void bind_session(u64 ssl, u64 sk, struct connection *connection) {
    // After more than the two hellos, plaintext may have passed unseen.
    if (!connection->ssl && connection->calls > 2)
        connection->event.flags &= ~IS_FROM_START;
    connection->ssl = ssl;
    struct session key = session_key(ssl);
    if (bpf_map_update_elem(&sessions, &key, &sk, BPF_ANY))
        count_drop(DROP_MAP_FULL);
}

static __always_inline void emit_plaintext(struct connection *connection, struct thread *thread, u32 pid, u32 length) {
    struct transfer transfer = {.left = length};
    if (!begin(&transfer, connection, pid, thread->kind))
        return;
    if (thread->kind == KIND_WRITE)
        transfer.event.time = thread->time;
    emit_buffer(&transfer, thread->buffer, length);
    finish(&transfer, connection);
}

// The current thread has moved ciphertext on a socket.
__noinline int note_ciphertext(u64 sk, u32 pid, u32 kind) {
    struct connection *connection = bpf_map_lookup_elem(&connections, &sk);
    struct thread *thread = add_thread();
    if (!connection || !thread)
        return 0;
    u64 ssl = thread->ssl ?: thread->handshake;
    if (ssl) {
        if (connection_of(ssl) != connection)
            bind_session(ssl, sk, connection);
    } else if (kind == KIND_READ) {
        thread->last_read = sk;
    } else if (thread->unsent && !connection->ssl) {
        bind_session(thread->unsent, sk, connection);
        thread->unsent = 0;
        emit_plaintext(connection, thread, pid, thread->unsent_length);
    }
    return 0;
}

static __always_inline struct thread *enter(u64 ssl) {
    struct thread *thread = observed_pid() ? add_thread() : 0;
    if (!thread)
        return 0;
    if (thread->unsent)
        count_drop(DROP_NO_SOCKET);
    u64 sk = thread->last_read;
    thread->last_read = thread->unsent = 0;
    struct connection *connection = sk ? bpf_map_lookup_elem(&connections, &sk) : 0;
    if (connection && !connection->ssl && (connection->event.id & 1) && !connection_of(ssl))
        bind_session(ssl, sk, connection);
    return thread;
}

#if defined(__TARGET_ARCH_x86)
#define ARGUMENTS(r) r->di, r->si, r->cx
#define FIRST_ARGUMENT(r) r->di
#define RESULT(r) r->ax
#else
#define ARGUMENTS(r) r->regs[0], r->regs[1], r->regs[3]
#define FIRST_ARGUMENT(r) r->regs[0]
#define RESULT(r) r->regs[0]
#endif

static __always_inline int enter_transfer(u64 ssl, u64 buffer, u64 fourth, u8 kind, bool is_ex) {
    struct thread *thread = enter(ssl);
    if (thread) {
        thread->ssl = ssl;
        thread->buffer = buffer;
        thread->length_address = is_ex ? fourth : 0;
        thread->time = bpf_ktime_get_ns();
        thread->kind = kind;
    }
    return 0;
}

SEC("uprobe")
int ssl_read(struct registers *r) { return enter_transfer(ARGUMENTS(r), KIND_READ, false); }

SEC("uprobe")
int ssl_read_ex(struct registers *r) { return enter_transfer(ARGUMENTS(r), KIND_READ, true); }

SEC("uprobe")
int ssl_write(struct registers *r) { return enter_transfer(ARGUMENTS(r), KIND_WRITE, false); }

SEC("uprobe")
int ssl_write_ex(struct registers *r) { return enter_transfer(ARGUMENTS(r), KIND_WRITE, true); }

SEC("uretprobe")
int ssl_return(struct registers *r) {
    struct thread *thread = find_thread();
    if (!thread || !thread->ssl)
        return 0;
    u64 ssl = thread->ssl;
    thread->ssl = 0;
    int length = RESULT(r);
    if (length > 0 && thread->length_address)
        bpf_probe_read_user(&length, sizeof(length), (void *)thread->length_address);
    if (length <= 0)
        return 0;
    struct connection *connection = connection_of(ssl);
    if (connection) {
        emit_plaintext(connection, thread, visible_pid(current_task()), length);
    } else if (thread->kind == KIND_WRITE) {
        thread->unsent = ssl;
        thread->unsent_length = length;
    } else {
        count_drop(DROP_NO_SOCKET);
    }
    return 0;
}

SEC("uprobe")
int ssl_handshake(struct registers *r) {
    struct thread *thread = enter(FIRST_ARGUMENT(r));
    if (thread)
        thread->handshake = FIRST_ARGUMENT(r);
    return 0;
}

SEC("uretprobe")
int ssl_handshake_return(struct registers *r) {
    struct thread *thread = find_thread();
    if (thread)
        thread->handshake = 0;
    return 0;
}

// The next session may have the same address.
SEC("uprobe")
int ssl_free(struct registers *r) {
    struct session key = session_key(FIRST_ARGUMENT(r));
    bpf_map_delete_elem(&sessions, &key);
    return 0;
}
