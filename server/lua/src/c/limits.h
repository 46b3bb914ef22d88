/* Lua 5.1.5's options, set for scripts that must end, and run alike on every
   machine. The compiler includes this before each of Lua's files, so that no
   text of Lua is changed. */
#include <limits.h>
#include <math.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#define LUA_CORE
#define loslib_c
#define liolib_c
#include "lua.h"
#include "llimits.h"
#include "lobject.h"
#include "lstate.h"
#include "lcode.h"
#include "ldebug.h"
#include "lgc.h"
#include "ltable.h"
#include "lstring.h"
#include "ltm.h"
#include "lzio.h"
#include "inside.h"

/* ---- Steps ---- */

/* Steps that the running script may take before it must ask for more. */
extern _Thread_local long script_steps;
/* Gives it more, or raises an error. */
void script_used_up(lua_State *L);

/* A function, because C does not define two decrements within one expression. */
static inline long take_step(void) { return --script_steps; }
#define STEP take_step()
#define STEPS(n) (script_steps -= (long)((n) >> 6))
#define STEP_OR_END(L) (STEP < 0 ? script_used_up(L) : (void)0)

/* Each jump and each call is a step, and the script ends there. */
#undef luai_threadyield
#define luai_threadyield(L) STEP_OR_END(L);
#undef condhardstacktests
#define condhardstacktests(x) in_place_of_##x
#define in_place_of_luaD_reallocCI(L, n) STEP_OR_END(L)
#define in_place_of_luaD_reallocstack(L, n) ((void)0)

/* So is each character that is compiled, and each look at a list of jumps. */
#undef zgetc
#define zgetc(z) \
  (STEP_OR_END((z)->L), ((z)->n--) > 0 ? char2int(*(z)->p++) : luaZ_fill(z))
#undef NO_JUMP
#define NO_JUMP (STEP, -1)

/* Work within one instruction that grows with data: chains and gaps in tables … */
#undef gnext
#define gnext(n) (*(STEP, &(n)->i_key.nk.next))
#undef ttisnil
#define ttisnil(o) (STEP, ttype(o) == LUA_TNIL)
#undef sizenode
#define sizenode(t) (STEP, twoto((t)->lsizenode))

/* … and bytes of strings. */
static inline void *counted_copy(void *to, const void *from, size_t n) {
  STEPS(n);
  return memcpy(to, from, n);
}
static inline int counted_compare(const void *a, const void *b, size_t n) {
  STEPS(n + 64);
  return memcmp(a, b, n);
}
static inline int counted_order(const char *a, const char *b) {
  const char *start = a;
  while (*a && *a == *b) a++, b++;
  STEPS(a - start);
  return (unsigned char)*a - (unsigned char)*b;
}
#define memcpy counted_copy
#define memcmp counted_compare
#define strcoll counted_order

/* ---- Numbers that are the same on every machine ---- */

double script_power(double a, double b);
int script_write_number(char *to, double n);
#undef luai_numpow
#define luai_numpow(a, b) script_power(a, b)
#undef lua_number2str
#define lua_number2str(to, n) script_write_number(to, n)

/* C leaves open what becomes of numbers that are out of range. */
static inline int whole_int(double n) {
  return n > -2147483649.0 && n < 2147483648.0 ? (int)n : INT_MIN;
}
static inline lua_Integer whole_integer(double n) {
  return n >= -0x1p63 && n < 0x1p63 ? (lua_Integer)n : PTRDIFF_MIN;
}
#undef lua_number2int
#define lua_number2int(i, n) ((i) = whole_int(n))
#undef lua_number2integer
#define lua_number2integer(i, n) ((i) = whole_integer(n))

/* ---- Read-only tables ---- */

static inline void check_writable(lua_State *L, Table *t) {
  if (testbit(t->marked, READ_ONLY_BIT))
    luaG_runerror(L, "Attempt to modify a readonly table");
}
static inline TValue *set_outside_ltable_c(lua_State *L, Table *t, const TValue *key) {
  check_writable(L, t);
  return luaH_set(L, t, key);
}
static inline TValue *setnum_outside_ltable_c(lua_State *L, Table *t, int key) {
  check_writable(L, t);
  return luaH_setnum(L, t, key);
}

/* ltable.c defines ltable_c as nothing, and so gets the functions themselves. */
#define JOIN_TOKENS(a, b) a##b
#define JOIN(a, b) JOIN_TOKENS(a, b)
#define luaH_set(L, t, key) JOIN(set_outside_, ltable_c)(L, t, key)
#define luaH_setnum(L, t, key) JOIN(setnum_outside_, ltable_c)(L, t, key)
#define set_outside_(L, t, key) luaH_set(L, t, key)
#define setnum_outside_(L, t, key) luaH_setnum(L, t, key)

/* ---- Strings ---- */

#include "hash.h"

/* ---- Collections ---- */

/* Set when the collector runs: then any object may have changed. */
extern _Thread_local int script_collects;
#undef luaC_checkGC
#define luaC_checkGC(L)                         \
  {                                             \
    if (G(L)->totalbytes >= G(L)->GCthreshold) { \
      script_collects = 1;                      \
      luaC_step(L);                             \
    }                                           \
  }

/* ---- The rest ---- */

/* No character begins a binary chunk: those can crash Lua. */
#undef LUA_SIGNATURE
#define LUA_SIGNATURE ((const int[]){-2})
