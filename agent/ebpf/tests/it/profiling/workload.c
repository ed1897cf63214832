// Uses the CPU in the way that its first argument names.
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define FUNCTION __attribute__((noipa)) void

volatile unsigned long sink;

FUNCTION spin(long rounds) {
    while (rounds--)
        sink++;
}

FUNCTION seventy(long unit) { spin(7 * unit); sink++; }
FUNCTION thirty(long unit) { spin(3 * unit); sink++; }

FUNCTION split(void) {
    for (;;) {
        // A varying length keeps the loop out of step with the sampling clock.
        long unit = 5000 + rand() % 5000;
        seventy(unit);
        thirty(unit);
    }
}

static FUNCTION recurse(int depth, int bytes) {
    volatile char *buffer = __builtin_alloca(bytes);
    buffer[0] = 1;
    depth ? recurse(depth - 1, bytes) : split();
    sink++;
}

FUNCTION untouched_buffer(void) {
    volatile char buffer[40000];
    buffer[0] = 1;
    split();
    sink += buffer[0];
}

FUNCTION read_zeros(void) {
    static char buffer[1 << 20];
    for (int file = open("/dev/zero", O_RDONLY);;)
        sink += read(file, buffer, sizeof(buffer));
}

FUNCTION tell_time(void) {
    for (struct timespec now;;)
        clock_gettime(CLOCK_MONOTONIC, &now);
}

FUNCTION until_exists(const char *file) {
    while (access(file, F_OK))
        spin(1000000);
}

FUNCTION briefly(void) {
    while (clock() < CLOCKS_PER_SEC / 20)
        spin(100000);
}

int main(int count, char **arguments) {
    const char *mode = arguments[1];
    if (!strcmp(mode, "split")) split();
    if (!strcmp(mode, "deep")) recurse(100, 2000);
    if (!strcmp(mode, "buffer")) untouched_buffer();
    if (!strcmp(mode, "kernel")) read_zeros();
    if (!strcmp(mode, "time")) tell_time();
    if (!strcmp(mode, "brief")) briefly();
#ifndef STATIC
    if (!strcmp(mode, "change")) {
        until_exists("load");
        void (*wait)(const char *) = dlsym(dlopen("./plugin.so", RTLD_NOW), "until_exists");
        wait("exec");
        execl("./next", "next", "buffer", NULL);
    }
#endif
    return 0;
}
