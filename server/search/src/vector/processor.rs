//! The loops and hints that depend on the processor.
//!
//! Vector sets use the public ones in log entries. So all processors and versions must get the same results from them.

/// The bytes that a processor's caches fetch at a time.
const LINE_BYTES: usize = 64;
/// The most lines that are asked for at once. Processors detect by themselves that a longer value is read in order.
const MOST_LINES: usize = 24;

/// Runs a loop that is compiled a second time for AVX2, if the processor has that. SSE2 and NEON need no such choice.
#[inline(always)]
pub(super) fn vectorized<T>(run: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2,popcnt")]
        fn with_avx2<T>(run: impl FnOnce() -> T) -> T {
            run()
        }
        #[expect(unsafe_code, reason = "the instructions are chosen at run time")]
        // SAFETY: the processor has AVX2, and all of these have POPCNT.
        return unsafe { with_avx2(run) };
    }
    run()
}

/// The dot product with signed bytes. It must fit 32 bits.
#[inline]
pub fn product(a: &[i16], b: &[u8]) -> i32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[expect(unsafe_code, reason = "the instructions are chosen at run time")]
        // SAFETY: the processor has AVX2.
        return unsafe { product_with_avx2(a, b) };
    }
    plain_product(a, b)
}

/// The compiler turns this into multiplications of pairs, with SSE2 or NEON.
#[inline(always)]
fn plain_product(a: &[i16], b: &[u8]) -> i32 {
    a.iter().zip(b).fold(0, |sum: i32, (a, b)| {
        sum.wrapping_add(i32::from(*a).wrapping_mul(i32::from(*b as i8)))
    })
}

/// By itself, the compiler would use only half of each register.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
#[expect(unsafe_code, reason = "registers are filled from arrays")]
fn product_with_avx2(a: &[i16], b: &[u8]) -> i32 {
    use std::arch::x86_64::{
        __m128i, __m256i, _mm256_add_epi32, _mm256_cvtepi8_epi16, _mm256_madd_epi16,
        _mm256_setzero_si256,
    };
    use std::mem::transmute;

    let ((a_chunks, a_rest), (b_chunks, b_rest)) = (a.as_chunks::<16>(), b.as_chunks::<16>());
    let mut sums = _mm256_setzero_si256();
    for (a, b) in a_chunks.iter().zip(b_chunks) {
        // SAFETY: the sizes are equal, and any bits are valid integers.
        let (a, b) = unsafe {
            (
                transmute::<[i16; 16], __m256i>(*a),
                transmute::<[u8; 16], __m128i>(*b),
            )
        };
        sums = _mm256_add_epi32(sums, _mm256_madd_epi16(a, _mm256_cvtepi8_epi16(b)));
    }
    // SAFETY: as above.
    let sums = unsafe { transmute::<__m256i, [i32; 8]>(sums) };
    sums.into_iter()
        .fold(plain_product(a_rest, b_rest), i32::wrapping_add)
}

/// The dot product of two rows of `f32` in little endian. The order of its sums is fixed.
pub fn float_product(a: &[u8], b: &[u8]) -> f32 {
    const LANES: usize = 16;
    let (a, a_rest) = a.as_chunks::<4>().0.as_chunks::<LANES>();
    let (b, b_rest) = b.as_chunks::<4>().0.as_chunks::<LANES>();
    let term = |a: [u8; 4], b: [u8; 4]| f32::from_le_bytes(a) * f32::from_le_bytes(b);
    let lanes = vectorized(|| {
        let mut lanes = [0.0; LANES];
        for (a, b) in a.iter().zip(b) {
            (0..LANES).for_each(|lane| lanes[lane] += term(a[lane], b[lane]));
        }
        lanes
    });
    let rest = a_rest.iter().zip(b_rest).map(|(a, b)| term(*a, *b));
    lanes.iter().sum::<f32>() + rest.sum::<f32>()
}

/// The Hamming distance of two rows of 64-bit words.
pub fn differing_bits(a: &[u8], b: &[u8]) -> u32 {
    vectorized(|| {
        let mut bits = 0;
        for (a, b) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
            bits += (u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b)).count_ones();
        }
        bits
    })
}

/// Begins to load the start of a value into the processor's cache.
#[inline(always)]
#[allow(unsafe_code, reason = "the standard library has no safe prefetch")]
pub fn warm_cache<T: ?Sized>(value: &T) {
    let _at = std::ptr::from_ref(value).cast::<i8>();
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch has no effect but on time, and every x86-64 processor has it.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(_at);
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: as above.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{at}]", at = in(reg) _at, options(nostack, readonly, preserves_flags));
    }
}

/// Begins to load all of these.
#[inline(always)]
pub fn warm_all<T>(items: &[T]) {
    let lines = items.chunks(LINE_BYTES / size_of::<T>()).take(MOST_LINES);
    lines.for_each(warm_cache);
    // They may begin anywhere in a line, and so reach into one more.
    items.last().into_iter().for_each(warm_cache);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    proptest! {
        #[test]
        fn each_processor_gets_the_same_product(pairs in prop::collection::vec(any::<(i16, u8)>(), 0..70)) {
            let (a, b): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
            assert_eq!(super::product(&a, &b), super::plain_product(&a, &b));
        }
    }
}
