/* What limits.h counts and notes, for Rust, which has no such variables for C. */

/* Steps that the running script may take before it must ask for more. */
_Thread_local long script_steps;

void script_set_fuel(long steps) { script_steps = steps; }
long script_get_fuel(void) { return script_steps; }

/* Takes steps for bytes that are written. */
void script_charge(unsigned long bytes) { script_steps -= (long)(bytes >> 6); }

/* Whether the running state is of the first edition. */
_Thread_local int script_is_first_edition;

void script_set_first_edition(int is_first) { script_is_first_edition = is_first; }

/* Takes steps for a block that is allocated, and freed later. */
#define STEPS_PER_BLOCK 3
void script_charge_block(unsigned long bytes) {
  script_charge(bytes);
  if (!script_is_first_edition) script_steps -= STEPS_PER_BLOCK;
}

/* Whether the collector ran. */
_Thread_local int script_collects;

int script_take_collects(void) {
  int collects = script_collects;
  script_collects = 0;
  return collects;
}
void script_set_collects(void) { script_collects = 1; }
