/*
 * REACHED("text") marks a step that at least one execution must reach, so that a property cannot hold vacuously. The runner (check.mjs) fails if
 * a marker that is compiled into a run is never reached. Markers are not part of the model's state.
 */
c_decl {
  \#include <stdio.h>
  \#include <string.h>
  static const char *reached_marks[64];
  static void mark_reached(const char *mark) {
    int i = 0;
    for (; i < 64 && reached_marks[i]; i++) if (reached_marks[i] == mark || !strcmp(reached_marks[i], mark)) return;
    if (i < 64) reached_marks[i] = mark;
  }
  __attribute__((destructor)) static void print_reached(void) {
    for (int i = 0; i < 64 && reached_marks[i]; i++) printf("reached: %s\n", reached_marks[i]);
  }
}
#define REACHED(mark) c_code { mark_reached(mark); }
