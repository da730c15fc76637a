// Preloaded into an x86-64 program that runs under qemu-user. qemu 7.2 calls signal handlers with a misaligned stack, so
// Node 24 crashes there whenever a child process ends. This aligns the stack for that handler, as the kernel does.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>

static void (*handler)(int, siginfo_t *, void *);

__attribute__((force_align_arg_pointer)) static void aligned(int number, siginfo_t *info, void *context) {
  handler(number, info, context);
}

int sigaction(int number, const struct sigaction *wanted, struct sigaction *former) {
  static __typeof__(sigaction) *next;
  if (!next) next = dlsym(RTLD_NEXT, "sigaction");
  if (number != SIGCHLD || !wanted || wanted->sa_handler == SIG_DFL || wanted->sa_handler == SIG_IGN)
    return next(number, wanted, former);
  struct sigaction action = *wanted;
  if (action.sa_sigaction != aligned) handler = action.sa_sigaction;
  action.sa_sigaction = aligned;
  return next(number, &action, former);
}
