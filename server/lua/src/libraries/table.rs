//! `table`: Lua's own functions, which here use fuel for the elements that they move.

use crate::api::{Function, Kind, Stack};
use crate::buffer::Buffer;
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 9] = [
    (c"concat", concat),
    (c"foreach", foreach),
    (c"foreachi", foreachi),
    (c"getn", getn),
    (c"insert", insert),
    (c"maxn", maxn),
    (c"remove", remove),
    (c"setn", setn),
    (c"sort", sort),
];

/// The length of the table that is the first argument.
fn length(lua: Stack) -> c_int {
    lua.check_table(1);
    lua.length(1) as c_int
}

extern "C-unwind" fn concat(lua: Stack) -> c_int {
    let separator = lua.optional_text(2, b"");
    lua.check_table(1);
    let first = lua.optional_int(3, 1);
    let last = match lua.kind(4) {
        Kind::None | Kind::Nil => length(lua),
        _ => lua.check_int(4),
    };
    let mut whole = Buffer::new(lua);
    for index in first..=last {
        lua.use_fuel(1);
        lua.raw_get_index(1, index);
        let Some(text) = lua.text(-1) else {
            let kind = lua.kind(-1).name();
            lua.fail_formatted(format_args!(
                "invalid value ({kind}) at index {index} in table for 'concat'"
            ));
        };
        if index > first {
            whole.add(separator);
        }
        whole.add(text);
        lua.pop(1);
    }
    whole.push();
    1
}

extern "C-unwind" fn foreachi(lua: Stack) -> c_int {
    let len = length(lua);
    lua.check_function(2);
    for index in 1..=len {
        lua.push_copy(2);
        lua.push_number(index.into());
        lua.raw_get_index(1, index);
        lua.run(2, 1);
        if lua.kind(-1) != Kind::Nil {
            return 1;
        }
        lua.pop(1);
    }
    0
}

extern "C-unwind" fn foreach(lua: Stack) -> c_int {
    lua.check_table(1);
    lua.check_function(2);
    lua.push_nil();
    while lua.next(1) {
        lua.push_copy(2);
        lua.push_copy(-3);
        lua.push_copy(-3);
        lua.run(2, 1);
        if lua.kind(-1) != Kind::Nil {
            return 1;
        }
        lua.pop(2);
    }
    0
}

extern "C-unwind" fn getn(lua: Stack) -> c_int {
    lua.push_number(length(lua).into());
    1
}

extern "C-unwind" fn setn(lua: Stack) -> c_int {
    lua.check_table(1);
    lua.fail(&[b"'setn' is obsolete"])
}

extern "C-unwind" fn maxn(lua: Stack) -> c_int {
    lua.check_table(1);
    let mut greatest = 0.0;
    lua.push_nil();
    while lua.next(1) {
        lua.use_fuel(1);
        lua.pop(1);
        if lua.kind(-1) == Kind::Number {
            greatest = f64::max(greatest, lua.number(-1));
        }
    }
    lua.push_number(greatest);
    1
}

/// Copies the element at `from` to `to`.
fn copy_element(lua: Stack, from: c_int, to: c_int) {
    lua.use_fuel(1);
    lua.raw_get_index(1, from);
    lua.raw_set_index(1, to);
}

extern "C-unwind" fn insert(lua: Stack) -> c_int {
    let end = length(lua).wrapping_add(1);
    let position = match lua.top() {
        2 => end,
        3 => {
            let position = lua.check_int(2);
            for index in (position.saturating_add(1)..=end).rev() {
                copy_element(lua, index - 1, index);
            }
            position
        }
        _ => lua.fail(&[b"wrong number of arguments to 'insert'"]),
    };
    lua.raw_set_index(1, position);
    0
}

extern "C-unwind" fn remove(lua: Stack) -> c_int {
    let end = length(lua);
    let position = lua.optional_int(2, end);
    if !(1..=end).contains(&position) {
        return 0;
    }
    lua.raw_get_index(1, position);
    for index in position..end {
        copy_element(lua, index + 1, index);
    }
    lua.push_nil();
    lua.raw_set_index(1, end);
    1
}

extern "C-unwind" fn sort(lua: Stack) -> c_int {
    let len = length(lua);
    if !lua.has_room(40) {
        lua.fail(&[b"stack overflow"]);
    }
    if !matches!(lua.kind(2), Kind::None | Kind::Nil) {
        lua.check_function(2);
    }
    lua.set_top(2);
    Sort { lua }.range(1, len);
    0
}

const CONTRADICTORY: &[u8] = b"invalid order function for sorting";

/// Lua's quicksort. It compares and swaps the same elements as the original, so that equal elements end up in the same order.
struct Sort {
    lua: Stack,
}

impl Sort {
    fn push(&self, index: c_int) {
        self.lua.raw_get_index(1, index);
    }

    /// Whether the value at `left` of the stack comes before the one at `right`; both count from the top.
    fn is_before(&self, left: c_int, right: c_int) -> bool {
        let lua = self.lua;
        lua.use_fuel(1);
        if lua.kind(2) == Kind::Nil {
            return lua.is_less(left, right);
        }
        lua.push_copy(2);
        lua.push_copy(left - 1);
        lua.push_copy(right - 2);
        lua.run(2, 1);
        let is_before = lua.boolean(-1);
        lua.pop(1);
        is_before
    }

    /// Pops two values into the table: the upper one at index `upper`, the lower one at `lower`.
    fn store(&self, upper: c_int, lower: c_int) {
        self.lua.raw_set_index(1, upper);
        self.lua.raw_set_index(1, lower);
    }

    /// Swaps the elements if the one at `right` comes before the one at `left`.
    fn order(&self, left: c_int, right: c_int) {
        self.push(left);
        self.push(right);
        if self.is_before(-1, -2) {
            self.store(left, right);
        } else {
            self.lua.pop(2);
        }
    }

    fn range(&self, mut low: c_int, mut high: c_int) {
        let lua = self.lua;
        while low < high {
            self.order(low, high);
            if high - low == 1 {
                return;
            }
            let middle = low + (high - low) / 2;
            self.push(middle);
            self.push(low);
            if self.is_before(-2, -1) {
                self.store(middle, low);
            } else {
                lua.pop(2);
                self.order(middle, high);
            }
            if high - low == 2 {
                return;
            }
            let pivot = self.partition(low, middle, high);
            // Recurse into the smaller part, so that the recursion stays shallow.
            if pivot - low < high - pivot {
                self.range(low, pivot - 1);
                low = pivot + 1;
            } else {
                self.range(pivot + 1, high);
                high = pivot - 1;
            }
        }
    }

    /// Partitions the range around the element at `middle`, and returns that element's new index.
    fn partition(&self, low: c_int, middle: c_int, high: c_int) -> c_int {
        let lua = self.lua;
        self.push(middle);
        lua.push_copy(-1);
        self.push(high - 1);
        self.store(middle, high - 1);
        // The pivot stays on the stack.
        let (mut left, mut right) = (low, high - 1);
        loop {
            left += 1;
            self.push(left);
            while self.is_before(-1, -2) {
                if left > high {
                    lua.fail(&[CONTRADICTORY]);
                }
                lua.pop(1);
                left += 1;
                self.push(left);
            }
            right -= 1;
            self.push(right);
            while self.is_before(-3, -1) {
                if right < low {
                    lua.fail(&[CONTRADICTORY]);
                }
                lua.pop(1);
                right -= 1;
                self.push(right);
            }
            if right < left {
                break;
            }
            self.store(left, right);
        }
        lua.pop(3);
        self.push(high - 1);
        self.push(left);
        self.store(high - 1, left);
        left
    }
}
