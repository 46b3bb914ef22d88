/* Strings of the second edition, whose hash covers every byte. Lua's own looks
   at 32 bytes at most. Long strings that differ elsewhere all get into one
   chain, and each new one is compared with all the others. */

/* Whether the running state is of the first edition. */
extern _Thread_local int script_is_first_edition;

/* This many bytes are hashed one by one, as by Redis. So tables with the usual
   keys have Redis's order. The rest is hashed in words, ten times as fast. */
#define HASHED_SINGLY 64
#define LANES 4

static inline uint64_t mix_word(uint64_t h, uint64_t word) {
  h = (h ^ word) * UINT64_C(0x9e3779b97f4a7c15);
  return h ^ (h >> 32);
}

/* Little-endian on every machine. Compilers make one load of it. */
static inline uint64_t word_at(const unsigned char *b) {
  return (uint64_t)b[0] | (uint64_t)b[1] << 8 | (uint64_t)b[2] << 16 |
         (uint64_t)b[3] << 24 | (uint64_t)b[4] << 32 | (uint64_t)b[5] << 40 |
         (uint64_t)b[6] << 48 | (uint64_t)b[7] << 56;
}

static inline unsigned int hash_words(const unsigned char *bytes, size_t len) {
  uint64_t a = 1, b = 2, c = 3, d = 4;
  STEPS(len);
  for (; len >= 8 * LANES; bytes += 8 * LANES, len -= 8 * LANES) {
    a = mix_word(a, word_at(bytes));
    b = mix_word(b, word_at(bytes + 8));
    c = mix_word(c, word_at(bytes + 16));
    d = mix_word(d, word_at(bytes + 24));
  }
  a = mix_word(mix_word(mix_word(mix_word(0, a), b), c), d);
  for (; len > 0; len--) a = mix_word(a, *bytes++);
  return (unsigned int)a;
}

static inline unsigned int hash_all(const unsigned char *bytes, size_t len) {
  unsigned int h = (unsigned int)len;
  if (len > HASHED_SINGLY) {
    h ^= hash_words(bytes + HASHED_SINGLY, len - HASHED_SINGLY);
    len = HASHED_SINGLY;
  }
  STEPS(8 * len);
  while (len > 0) h ^= (h << 5) + (h >> 2) + bytes[--len];
  return h;
}

/* Finds a string in the table of strings, or adds it. */
ONCE TString *script_intern(lua_State *L, const char *text, size_t len) {
  global_State *g = G(L);
  unsigned int hash = hash_all((const unsigned char *)text, len);
  GCObject *o, **chain;
  TString *made;
  for (o = g->strt.hash[lmod(hash, g->strt.size)]; o != NULL; o = o->gch.next) {
    TString *known = rawgco2ts(o);
    STEP;
    if (known->tsv.hash == hash && known->tsv.len == len &&
        memcmp(text, getstr(known), len) == 0) {
      /* The collector may be about to free it. */
      if (isdead(g, o)) changewhite(o);
      return known;
    }
  }
  made = luaM_malloc(L, sizeof *made + len + 1);
  made->tsv.tt = LUA_TSTRING;
  made->tsv.marked = luaC_white(g);
  made->tsv.reserved = 0;
  made->tsv.hash = hash;
  made->tsv.len = len;
  ((char *)memcpy(made + 1, text, len))[len] = '\0';
  chain = &g->strt.hash[lmod(hash, g->strt.size)];
  made->tsv.next = *chain;
  *chain = obj2gco(made);
  if (++g->strt.nuse > (lu_int32)g->strt.size) luaS_resize(L, 2 * g->strt.size);
  return made;
}

/* Of a shorter string, Lua's own hash covers every byte too. */
#define SAMPLED_FROM 32

static inline TString *intern_outside_lstring_c(lua_State *L, const char *text, size_t len) {
  if (len < SAMPLED_FROM || script_is_first_edition) return luaS_newlstr(L, text, len);
  return script_intern(L, text, len);
}

/* lstring.c defines lstring_c as nothing, and so gets the function itself. */
#define luaS_newlstr(L, text, len) JOIN(intern_outside_, lstring_c)(L, text, len)
#define intern_outside_(L, text, len) luaS_newlstr(L, text, len)
