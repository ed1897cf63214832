// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only
// Starts the events of a call: with its bytes, or opaque if its connection cannot be read.
#pragma once

#include "asyncio.h"

#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct inet_connection_sock {
    struct {
        u32 lrcvtime;
    } icsk_ack;
};
#pragma clang attribute pop

// Protocols that switch to TLS do so within this many calls, and a handshake takes fewer.
#define TLS_CALLS_MAX 16
#define RECORD_HEADER_BYTES 5
// A call of this size may be a ping or a window update, which must not hide the message after it.
#define CONTROL_BYTES_MAX 64
// Fewer calls in a row may be headers and their body, and more would prove nothing new. A larger one may be part of an upload.
#define BURST_CALLS_MIN 3
#define BURST_CALLS_MAX 8
#define BURST_CALL_BYTES_MAX 1024
// What rarely changes is checked in each of a connection's first calls, and then once in this many. It is prime, to suit no rhythm of calls.
#define REVIEW_CALLS 61

// When a socket last received data, which the kernel notes in ticks. The tick that had begun does not count as a wait.
static __always_inline u64 last_received(u64 sk, u64 now) {
    s32 ticks = (u32)bpf_jiffies64() - BPF_CORE_READ((struct inet_connection_sock *)sk, icsk_ack.lrcvtime);
    return ticks > 1 ? now - (u64)(ticks - 1) * tick_ns : now;
}

static __always_inline u64 arrival(struct connection *connection, u64 sk, u64 now) {
    return connection->event.flags & IS_CLIENT ? now : last_received(sk, now);
}

static __always_inline bool is_due_for_review(struct connection *connection) { return connection->calls <= 256 - REVIEW_CALLS; }

static __always_inline bool is_ignored(struct connection *connection) {
    if (!connection->is_ignored && is_due_for_review(connection))
        connection->is_ignored = bpf_map_lookup_elem(&ignored, &(u64){connection->event.id});
    return connection->is_ignored;
}

// Prepares the thread's transfer. The connection may be null.
__noinline int begin(struct thread *thread, struct connection *connection, u32 kind) {
    if (!thread)
        return 0;
    if (!connection || connection->event.pid != thread->pid)
        announce(thread->pid);
    struct transfer *transfer = &thread->transfer;
    __builtin_memset(transfer, 0, sizeof(*transfer));
    if (connection) {
        connection->event.pid = thread->pid;
        transfer->header.event = connection->event;
        transfer->header.initial = connection->initial;
        transfer->header.position = *next_of(connection, kind);
        transfer->first_flags = transfer->header.event.flags;
    }
    transfer->header.event.pid = thread->pid;
    transfer->header.event.time = bpf_ktime_get_ns();
    transfer->header.event.kind = kind;
    return 0;
}

// Says for whom the thread's transfer is made, and how many bytes it has.
static __always_inline void describe(struct thread *thread, struct connection *connection, u32 length) {
    // Bulk data must not crowd out the requests of other connections.
    u64 used = length > CHUNK_BYTES ? bpf_ringbuf_query(&events, BPF_RB_AVAIL_DATA) : 0;
    thread->transfer.budget = used > RING_BYTES / 2 ? CHUNK_BYTES : used > RING_BYTES / 4 ? CAPTURED_BYTES_MAX / 8 : CAPTURED_BYTES_MAX;
    thread->transfer.left = length;
    follow(thread, connection);
    if (thread->interpreter.address)
        note_task(thread);
}

// Counts an opaque call, and returns whether it shows that the client sends requests without waiting.
static __always_inline bool is_burst(struct connection *connection, u8 kind, u32 length, u64 record) {
    if (connection->opaque_turn != 1 + kind)
        connection->burst_calls = 0;
    bool is_from_client = kind == (connection->event.flags & IS_SERVER ? KIND_READ : KIND_WRITE);
    if (!is_from_client || !record || length <= CONTROL_BYTES_MAX || length > BURST_CALL_BYTES_MAX)
        return false;
    return connection->burst_calls < BURST_CALLS_MAX && ++connection->burst_calls >= BURST_CALLS_MIN;
}

// Reports the thread's call without its payload, unless it continues a turn within a millisecond and shows no burst. `record` is the address
// of the header of a TLS record, or 0.
__noinline int emit_opaque(struct thread *thread, struct connection *connection, u32 length, u64 record) {
    if (!thread || !connection)
        return 0;
    thread->cause.id = 0;
    u8 kind = thread->call.kind;
    u64 now = bpf_ktime_get_ns();
    bool is_control = length <= CONTROL_BYTES_MAX, continues = connection->opaque_turn == 1 + kind && (is_control || !connection->was_control);
    if (!is_burst(connection, kind, length, record) && continues && connection->calls > TLS_CALLS_MAX &&
        now - connection->active < MILLISECOND_NS)
        return 0;
    connection->active = now;
    connection->was_control = is_control;
    begin(thread, connection, kind);
    struct header *header = bpf_ringbuf_reserve(&events, sizeof(*header) + RECORD_HEADER_BYTES, 0);
    if (!header) {
        connection->event.flags = (connection->event.flags & ~IS_FROM_START) | IS_AFTER_LOSS;
        count_drop(DROP_RING_FULL);
        return 0;
    }
    *header = thread->transfer.header;
    header->position = 0;
    header->arrived = kind == KIND_READ ? arrival(connection, thread->call.sk, header->event.time) : 0;
    header->event.marks = MARK_OPAQUE;
    header->event.length = length;
    header->event.captured = record && !bpf_probe_read_user(header + 1, RECORD_HEADER_BYTES, (void *)record) ? RECORD_HEADER_BYTES : 0;
    // The connection keeps this flag for its first plaintext.
    if (connection->opaque_turn)
        header->event.flags &= ~IS_FROM_START;
    submit(&header->event);
    connection->event.flags &= ~IS_AFTER_LOSS;
    connection->opaque_turn = 1 + kind;
    return 0;
}
