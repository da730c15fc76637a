/*
 * A FUSE file system for tests of power cuts and faulty disks.
 *
 *     recording-disk BACKING-DIRECTORY LOG MOUNT-POINT
 *
 * All operations are passed through to the backing directory. Each change, with its data, and each completed sync are
 * also appended to the log, so that disk.ts can rebuild the disk as a power cut at any moment would have left it.
 *
 * Faults are set on standard input, one per line; each one replaces the previous one:
 *
 *     fail OPERATIONS ERRNO FIRST COUNT PATH-PART
 *
 * An operation matches if its letter is in OPERATIONS and its path contains PATH-PART. Matches are numbered from 1;
 * matches FIRST to FIRST + COUNT - 1 fail with ERRNO. The line `slow MICROSECONDS` makes each sync take that much
 * longer instead. The program exits at the end of its standard input.
 */
#define FUSE_USE_VERSION 31
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

/* The letter that identifies each operation in the log and in faults. */
enum operation {
  CREATE = 'c',
  MKDIR = 'm',
  WRITE = 'w',
  TRUNCATE = 't',
  RENAME = 'r',
  REMOVE = 'u',
  SYNC = 's',
  SYNC_DATA = 'a',
  SYNC_DIRECTORY = 'd',
  FAILED_SYNC = 'f', /* Only in the log. */
};

/* Header of a log record, in the machine's byte order, followed by path, target and data. Read by disk.ts. */
struct record {
  uint64_t nanoseconds; /* CLOCK_MONOTONIC, as process.hrtime() */
  uint64_t inode;
  uint64_t position; /* WRITE: offset; TRUNCATE: new size; CREATE: mode; sync: record count when the sync started */
  uint32_t operation;
  uint32_t path_bytes;
  uint32_t target_bytes;
  uint32_t data_bytes;
};

/* Duration of a sync; as on a real disk, other writes can happen meanwhile. */
#define SYNC_MICROSECONDS 200

static char root[PATH_MAX];
static FILE *recording;
static uint64_t records;
/* Held while a change is made and logged, so that changes are logged in the order they happen. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static struct {
  char operations[16];
  int error;
  long first, count;
  char path_part[PATH_MAX];
  long seen;
  long delay_microseconds;
} fault;

static void record(enum operation operation, uint64_t inode, uint64_t position, const char *path, const char *target,
                   const void *data, uint32_t data_bytes) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  struct record header = {
      .nanoseconds = (uint64_t)now.tv_sec * 1000000000 + now.tv_nsec,
      .inode = inode,
      .position = position,
      .operation = operation,
      .path_bytes = strlen(path),
      .target_bytes = strlen(target),
      .data_bytes = data_bytes,
  };
  fwrite(&header, sizeof header, 1, recording);
  fwrite(path, header.path_bytes, 1, recording);
  fwrite(target, header.target_bytes, 1, recording);
  fwrite(data, data_bytes, 1, recording);
  records++;
}

/* Returns the error with which this operation must fail, or 0. Called with the lock held. */
static int injected(enum operation operation, const char *path) {
  if (!strchr(fault.operations, operation) || !strstr(path, fault.path_part)) return 0;
  fault.seen++;
  if (fault.seen < fault.first || fault.seen >= fault.first + fault.count) return 0;
  printf("failed %c %s\n", operation, path);
  return fault.error;
}

static void *read_faults(void *unused) {
  (void)unused;
  char line[PATH_MAX + 100];
  while (fgets(line, sizeof line, stdin)) {
    pthread_mutex_lock(&lock);
    memset(&fault, 0, sizeof fault);
    sscanf(line, "fail %15s %d %ld %ld %s", fault.operations, &fault.error, &fault.first, &fault.count,
           fault.path_part);
    sscanf(line, "slow %ld", &fault.delay_microseconds);
    pthread_mutex_unlock(&lock);
    printf("set\n");
  }
  kill(getpid(), SIGTERM);
  return NULL;
}

static void backing(char *out, const char *path) { snprintf(out, PATH_MAX, "%s%s", root, path); }

/* Returns the current path of an open file, relative to the mount point. */
static void path_of(int fd, char *out) {
  char link[40], target[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t length = readlink(link, target, sizeof target - 1);
  target[length < 0 ? 0 : length] = 0;
  size_t skipped = strlen(root);
  snprintf(out, PATH_MAX, "%s", strlen(target) > skipped ? target + skipped : "/");
}

static uint64_t inode_of(int fd) {
  struct stat status;
  fstat(fd, &status);
  return status.st_ino;
}

/* Operations on names. */

/* Runs CALL unless a fault is due, and logs it if it succeeded. */
#define CHANGE(operation, path, call, log)      \
  pthread_mutex_lock(&lock);                    \
  int error = injected(operation, path);        \
  if (!error && (call) < 0) error = errno;      \
  if (!error) log;                              \
  pthread_mutex_unlock(&lock);                  \
  return -error;

static int disk_mkdir(const char *path, mode_t mode) {
  char to[PATH_MAX];
  backing(to, path);
  CHANGE(MKDIR, path, mkdir(to, mode), record(MKDIR, 0, mode, path, "", "", 0))
}

static int remove_name(const char *path) {
  char at[PATH_MAX];
  backing(at, path);
  CHANGE(REMOVE, path, remove(at), record(REMOVE, 0, 0, path, "", "", 0))
}

static int disk_rename(const char *path, const char *target, unsigned flags) {
  if (flags) return -EINVAL;
  char from[PATH_MAX], to[PATH_MAX];
  backing(from, path);
  backing(to, target);
  CHANGE(RENAME, target, rename(from, to), record(RENAME, 0, 0, path, target, "", 0))
}

/* Creates sockets: a data directory is locked with one. */
static int disk_mknod(const char *path, mode_t mode, dev_t device) {
  char to[PATH_MAX];
  struct stat status;
  backing(to, path);
  CHANGE(CREATE, path, mknod(to, mode, device) || stat(to, &status) ? -1 : 0,
         record(CREATE, status.st_ino, mode, path, "", "", 0))
}

static int disk_create(const char *path, mode_t mode, struct fuse_file_info *file) {
  char to[PATH_MAX];
  int fd = -1;
  backing(to, path);
  CHANGE(CREATE, path, fd = open(to, O_RDWR | O_CREAT | O_EXCL, mode), {
    file->fh = fd;
    record(CREATE, inode_of(fd), mode, path, "", "", 0);
  })
}

/* Operations on open files. */

static int disk_open(const char *path, struct fuse_file_info *file) {
  char at[PATH_MAX];
  backing(at, path);
  int fd = open(at, file->flags & O_ACCMODE);
  if (fd < 0) return -errno;
  file->fh = fd;
  file->keep_cache = 1;
  return 0;
}

static int disk_read(const char *path, char *data, size_t length, off_t offset, struct fuse_file_info *file) {
  (void)path;
  ssize_t done = pread(file->fh, data, length, offset);
  return done < 0 ? -errno : done;
}

static int disk_write(const char *path, const char *data, size_t length, off_t offset, struct fuse_file_info *file) {
  char current[PATH_MAX];
  (void)path;
  path_of(file->fh, current);
  pthread_mutex_lock(&lock);
  int error = injected(WRITE, current);
  /* A full disk accepts part of a large write. */
  if (error == ENOSPC && length > 4096) length = 4096, error = 0;
  ssize_t done = error ? 0 : pwrite(file->fh, data, length, offset);
  if (done < 0) error = errno;
  if (done > 0) record(WRITE, inode_of(file->fh), offset, "", "", data, done);
  pthread_mutex_unlock(&lock);
  return error ? -error : done;
}

static int disk_truncate(const char *path, off_t size, struct fuse_file_info *file) {
  char at[PATH_MAX], current[PATH_MAX];
  backing(at, path ? path : "");
  int fd = file ? (int)file->fh : open(at, O_WRONLY);
  if (fd < 0) return -errno;
  path_of(fd, current);
  pthread_mutex_lock(&lock);
  int error = injected(TRUNCATE, current);
  if (!error && ftruncate(fd, size) < 0) error = errno;
  if (!error) record(TRUNCATE, inode_of(fd), size, "", "", "", 0);
  pthread_mutex_unlock(&lock);
  if (!file) close(fd);
  return -error;
}

/* Data written before a sync starts is durable when the sync ends. After a failed sync the data is lost, and no later
 * sync writes it: the kernel has marked its pages clean. */
static int synced(enum operation operation, int fd) {
  char current[PATH_MAX];
  path_of(fd, current);
  pthread_mutex_lock(&lock);
  uint64_t begun = records;
  int error = injected(operation, current);
  long microseconds = SYNC_MICROSECONDS + fault.delay_microseconds;
  pthread_mutex_unlock(&lock);
  usleep(microseconds);
  pthread_mutex_lock(&lock);
  path_of(fd, current);
  record(error ? FAILED_SYNC : operation, inode_of(fd), begun, current, "", "", 0);
  pthread_mutex_unlock(&lock);
  return -error;
}

static int disk_fsync(const char *path, int data_only, struct fuse_file_info *file) {
  (void)path;
  return synced(data_only ? SYNC_DATA : SYNC, file->fh);
}

static int disk_release(const char *path, struct fuse_file_info *file) {
  (void)path;
  close(file->fh);
  return 0;
}

/* Directories. */

static int disk_opendir(const char *path, struct fuse_file_info *file) {
  char at[PATH_MAX];
  backing(at, path);
  int fd = open(at, O_RDONLY | O_DIRECTORY);
  file->fh = fd;
  return fd < 0 ? -errno : 0;
}

static int disk_readdir(const char *path, void *buffer, fuse_fill_dir_t fill, off_t offset, struct fuse_file_info *file,
                        enum fuse_readdir_flags flags) {
  (void)path, (void)offset, (void)flags;
  char at[40];
  snprintf(at, sizeof at, "/proc/self/fd/%d", (int)file->fh);
  DIR *directory = opendir(at);
  if (!directory) return -errno;
  for (struct dirent *entry; (entry = readdir(directory));) {
    struct stat status = {.st_ino = entry->d_ino, .st_mode = entry->d_type << 12};
    fill(buffer, entry->d_name, &status, 0, 0);
  }
  closedir(directory);
  return 0;
}

static int disk_fsyncdir(const char *path, int data_only, struct fuse_file_info *file) {
  (void)path, (void)data_only;
  return synced(SYNC_DIRECTORY, file->fh);
}

/* Attributes, which are not logged. */

static int disk_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
  char at[PATH_MAX];
  if (file) return fstat(file->fh, status) ? -errno : 0;
  backing(at, path);
  return lstat(at, status) ? -errno : 0;
}

static int disk_chmod(const char *path, mode_t mode, struct fuse_file_info *file) {
  char at[PATH_MAX];
  if (file) return fchmod(file->fh, mode) ? -errno : 0;
  backing(at, path);
  return chmod(at, mode) ? -errno : 0;
}

static int disk_chown(const char *path, uid_t user, gid_t group, struct fuse_file_info *file) {
  char at[PATH_MAX];
  if (file) return fchown(file->fh, user, group) ? -errno : 0;
  backing(at, path);
  return lchown(at, user, group) ? -errno : 0;
}

static int disk_utimens(const char *path, const struct timespec times[2], struct fuse_file_info *file) {
  char at[PATH_MAX];
  if (file) return futimens(file->fh, times) ? -errno : 0;
  backing(at, path);
  return utimensat(AT_FDCWD, at, times, AT_SYMLINK_NOFOLLOW) ? -errno : 0;
}

static int disk_statfs(const char *path, struct statvfs *status) {
  (void)path;
  return statvfs(root, status) ? -errno : 0;
}

static void *disk_init(struct fuse_conn_info *connection, struct fuse_config *config) {
  connection->want &= ~FUSE_CAP_ATOMIC_O_TRUNC; /* Makes open() with O_TRUNC arrive as a truncate. */
  config->use_ino = 1;
  config->nullpath_ok = 1;
  config->hard_remove = 1;
  static pthread_t thread;
  pthread_create(&thread, NULL, read_faults, NULL);
  printf("mounted\n");
  return NULL;
}

static void disk_destroy(void *unused) {
  (void)unused;
  fclose(recording);
}

static const struct fuse_operations operations = {
    .init = disk_init,
    .destroy = disk_destroy,
    .mkdir = disk_mkdir,
    .unlink = remove_name,
    .rmdir = remove_name,
    .rename = disk_rename,
    .mknod = disk_mknod,
    .create = disk_create,
    .open = disk_open,
    .read = disk_read,
    .write = disk_write,
    .truncate = disk_truncate,
    .fsync = disk_fsync,
    .release = disk_release,
    .opendir = disk_opendir,
    .readdir = disk_readdir,
    .fsyncdir = disk_fsyncdir,
    .releasedir = disk_release,
    .getattr = disk_getattr,
    .chmod = disk_chmod,
    .chown = disk_chown,
    .utimens = disk_utimens,
    .statfs = disk_statfs,
};

int main(int count, char **arguments) {
  if (count != 4 || !realpath(arguments[1], root) || !(recording = fopen(arguments[2], "wb"))) {
    fprintf(stderr, "usage: recording-disk BACKING-DIRECTORY LOG MOUNT-POINT\n");
    return 2;
  }
  setvbuf(stdout, NULL, _IOLBF, 0);
  setvbuf(recording, NULL, _IOFBF, 1 << 20);
  umask(0);
  char *fuse_arguments[] = {arguments[0], "-f", "-o", "default_permissions,fsname=recording-disk", arguments[3], NULL};
  return fuse_main(5, fuse_arguments, &operations, NULL);
}
