/* A disk that can be slowed down or hung for one process. Loaded with LD_PRELOAD, it delays the calls on one device.
 * The delays are in the file that BOSINGAK_CHAOS_DISK names. A waiting call returns as soon as they are reset. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile struct { uint64_t device, sync_ms, write_ms; } *disk;

__attribute__((constructor)) static void map_delays(void) {
    const char *name = getenv("BOSINGAK_CHAOS_DISK");
    int file = name ? open(name, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *mapped = mmap(NULL, sizeof *disk, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (mapped != MAP_FAILED) disk = mapped;
}

static uint64_t monotonic_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void delay(int file, volatile uint64_t *delay_ms) {
    struct stat status;
    if (*delay_ms == 0 || fstat(file, &status) != 0 || status.st_dev != disk->device) return;
    uint64_t began_ms = monotonic_ms();
    while (monotonic_ms() - began_ms < *delay_ms) usleep(5000);
}

int fsync(int file) {
    if (disk) delay(file, &disk->sync_ms);
    return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    if (disk) delay(file, &disk->sync_ms);
    return (int)syscall(SYS_fdatasync, file);
}

ssize_t write(int file, const void *bytes, size_t length) {
    if (disk) delay(file, &disk->write_ms);
    return syscall(SYS_write, file, bytes, length);
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off_t offset) {
    if (disk) delay(file, &disk->write_ms);
    return syscall(SYS_pwrite64, file, bytes, length, offset);
}

ssize_t pwrite(int file, const void *bytes, size_t length, off_t offset) {
    return pwrite64(file, bytes, length, offset);
}
