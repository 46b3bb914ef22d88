//! `math`, the same on every machine: C's libraries differ in the last digits.

use crate::api::{Function, Stack, upvalue};
use crate::random::Random;
use std::f64::consts::PI;
use std::ffi::{CStr, c_int};

type OfOne = fn(f64) -> f64;
type OfTwo = fn(f64, f64) -> f64;

/// Functions of one number.
const OF_ONE: [(&CStr, OfOne); 18] = [
    (c"abs", libm::fabs),
    (c"acos", libm::acos),
    (c"asin", libm::asin),
    (c"atan", libm::atan),
    (c"ceil", libm::ceil),
    (c"cos", libm::cos),
    (c"cosh", libm::cosh),
    (c"deg", |radians| radians / (PI / 180.0)),
    (c"exp", libm::exp),
    (c"floor", libm::floor),
    (c"log", libm::log),
    (c"log10", libm::log10),
    (c"rad", |degrees| degrees * (PI / 180.0)),
    (c"sin", libm::sin),
    (c"sinh", libm::sinh),
    (c"sqrt", libm::sqrt),
    (c"tan", libm::tan),
    (c"tanh", libm::tanh),
];

/// Functions of two numbers.
const OF_TWO: [(&CStr, OfTwo); 4] = [
    (c"atan2", libm::atan2),
    (c"fmod", libm::fmod),
    (c"mod", libm::fmod),
    (c"pow", libm::pow),
];

pub(super) const FUNCTIONS: [(&CStr, Function); 7] = [
    (c"frexp", frexp),
    (c"ldexp", ldexp),
    (c"max", max),
    (c"min", min),
    (c"modf", modf),
    (c"random", random),
    (c"randomseed", random_seed),
];

/// Adds [`OF_ONE`], [`OF_TWO`] and the constants to the table on the top of the stack.
pub(super) fn add_rest(lua: Stack) {
    for (index, (name, _)) in OF_ONE.iter().enumerate() {
        lua.push_number(index as f64);
        lua.push_closure(of_one, 1);
        lua.set_field(-2, name);
    }
    for (index, (name, _)) in OF_TWO.iter().enumerate() {
        lua.push_number(index as f64);
        lua.push_closure(of_two, 1);
        lua.set_field(-2, name);
    }
    for (name, number) in [(c"pi", PI), (c"huge", f64::INFINITY)] {
        lua.push_number(number);
        lua.set_field(-2, name);
    }
}

extern "C-unwind" fn of_one(lua: Stack) -> c_int {
    let (_, function) = OF_ONE[lua.integer(upvalue(1)) as usize];
    lua.push_number(function(lua.check_number(1)));
    1
}

extern "C-unwind" fn of_two(lua: Stack) -> c_int {
    let (_, function) = OF_TWO[lua.integer(upvalue(1)) as usize];
    lua.push_number(function(lua.check_number(1), lua.check_number(2)));
    1
}

extern "C-unwind" fn frexp(lua: Stack) -> c_int {
    let (mantissa, exponent) = match lua.check_number(1) {
        number if number.is_finite() => libm::frexp(number),
        number => (number, 0),
    };
    lua.push_number(mantissa);
    lua.push_number(exponent.into());
    2
}

extern "C-unwind" fn ldexp(lua: Stack) -> c_int {
    lua.push_number(libm::ldexp(lua.check_number(1), lua.check_int(2)));
    1
}

extern "C-unwind" fn modf(lua: Stack) -> c_int {
    let number = lua.check_number(1);
    let whole = libm::trunc(number);
    let fraction = if number.is_infinite() {
        0.0
    } else {
        number - whole
    };
    lua.push_number(whole);
    lua.push_number(libm::copysign(fraction, number));
    2
}

extern "C-unwind" fn max(lua: Stack) -> c_int {
    choose(lua, |number, chosen| number > chosen)
}

extern "C-unwind" fn min(lua: Stack) -> c_int {
    choose(lua, |number, chosen| number < chosen)
}

/// Returns the best argument according to `is_better`. Among equals, the first wins.
fn choose(lua: Stack, is_better: fn(f64, f64) -> bool) -> c_int {
    let mut chosen = lua.check_number(1);
    for argument in 2..=lua.top() {
        let number = lua.check_number(argument);
        if is_better(number, chosen) {
            chosen = number;
        }
    }
    lua.push_number(chosen);
    1
}

extern "C-unwind" fn random(lua: Stack) -> c_int {
    let random = lua.call().random.next();
    let (low, high) = match lua.top() {
        0 => {
            lua.push_number(random);
            return 1;
        }
        1 => (1, lua.check_int(1)),
        2 => (lua.check_int(1), lua.check_int(2)),
        _ => lua.fail(&[b"wrong number of arguments"]),
    };
    if low > high {
        lua.fail_argument(lua.top(), c"interval is empty");
    }
    // As in C, more than 2^31 numbers are too many.
    let count = high.wrapping_sub(low).wrapping_add(1);
    lua.push_number(libm::floor(random * f64::from(count)) + f64::from(low));
    1
}

extern "C-unwind" fn random_seed(lua: Stack) -> c_int {
    lua.call().random = Random::new(lua.check_int(1));
    0
}
