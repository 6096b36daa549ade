//! Access to Lua values from native functions, through the stack of the current call.

use std::ffi::{CStr, c_int};
use std::{ptr, slice};

use mlua_sys as ffi;

use crate::errors::{self, Thrown};
use crate::runtime::Runtime;

/// The stack of a call, and the runtime of its state.
///
/// Positions count from 1 at the bottom, where a function's arguments are, and from -1 at the top.
/// There is space for twenty values beyond the arguments; callers that need more use
/// [`Stack::reserve`]. No method calls a script's function or raises a Lua error, which would
/// unwind through all callers. Only [`enter`] raises errors.
#[derive(Clone, Copy)]
pub(crate) struct Stack<'s> {
    state: *mut ffi::lua_State,
    pub(crate) runtime: &'s Runtime,
}

/// The type of a Lua value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// There is no value at this position.
    None,
    Nil,
    Boolean,
    /// Light userdata, used for JSON's null.
    Pointer,
    Number,
    Text,
    Table,
    Function,
    Data,
    Thread,
}

impl Kind {
    /// Lua's name for the type.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::None => "no value",
            Kind::Nil => "nil",
            Kind::Boolean => "boolean",
            Kind::Pointer | Kind::Data => "userdata",
            Kind::Number => "number",
            Kind::Text => "string",
            Kind::Table => "table",
            Kind::Function => "function",
            Kind::Thread => "thread",
        }
    }
}

/// Calls a function of Lua's C API, passing the state as the first argument.
macro_rules! lua {
    ($stack:expr, $function:ident $(, $argument:expr)*) => {
        // SAFETY: the state is alive, as `Stack::new` requires. Users of `Stack` must ensure that
        // there is space for pushed values and that positions are valid.
        unsafe { ffi::$function($stack.state $(, $argument)*) }
    };
}

impl<'s> Stack<'s> {
    /// # Safety
    /// The state was created by [`crate::state::State`], and during `'s` is neither closed nor used
    /// by other code.
    #[inline]
    pub(crate) unsafe fn new(state: *mut ffi::lua_State) -> Stack<'s> {
        // SAFETY: guaranteed by the caller.
        Stack { state, runtime: unsafe { Runtime::of(state) } }
    }

    pub(crate) fn state(self) -> *mut ffi::lua_State {
        self.state
    }

    /// The number of values on the stack.
    #[inline]
    pub(crate) fn len(self) -> c_int {
        lua!(self, lua_gettop)
    }

    /// Sets the number of values to `len`, padding with nil.
    #[inline]
    pub(crate) fn truncate(self, len: c_int) {
        lua!(self, lua_settop, len);
    }

    #[inline]
    pub(crate) fn pop(self, count: c_int) {
        lua!(self, lua_settop, -count - 1);
    }

    /// Ensures space for `count` more values.
    ///
    /// # Errors
    /// The stack cannot grow.
    pub(crate) fn reserve(self, count: c_int) -> Result<(), Thrown> {
        if lua!(self, lua_checkstack, count) != 0 {
            return Ok(());
        }
        // There is always space for an error value.
        Err(self.fail("stack overflow"))
    }

    #[inline]
    pub(crate) fn kind(self, at: c_int) -> Kind {
        match lua!(self, lua_type, at) {
            ffi::LUA_TNIL => Kind::Nil,
            ffi::LUA_TBOOLEAN => Kind::Boolean,
            ffi::LUA_TLIGHTUSERDATA => Kind::Pointer,
            ffi::LUA_TNUMBER => Kind::Number,
            ffi::LUA_TSTRING => Kind::Text,
            ffi::LUA_TTABLE => Kind::Table,
            ffi::LUA_TFUNCTION => Kind::Function,
            ffi::LUA_TUSERDATA => Kind::Data,
            ffi::LUA_TTHREAD => Kind::Thread,
            _ => Kind::None,
        }
    }

    /// Whether the value is absent or nil.
    #[inline]
    pub(crate) fn is_none_or_nil(self, at: c_int) -> bool {
        matches!(self.kind(at), Kind::None | Kind::Nil)
    }

    /// Whether a value counts as true.
    #[inline]
    pub(crate) fn is_true(self, at: c_int) -> bool {
        lua!(self, lua_toboolean, at) != 0
    }

    /// Whether the value is JSON's null.
    pub(crate) fn is_null(self, at: c_int) -> bool {
        self.kind(at) == Kind::Pointer && lua!(self, lua_touserdata, at).is_null()
    }

    /// The value as a number, if it is a number or a numeric string.
    #[inline]
    pub(crate) fn to_number(self, at: c_int) -> Option<f64> {
        let number = lua!(self, lua_tonumber, at);
        (number != 0.0 || lua!(self, lua_isnumber, at) != 0).then_some(number)
    }

    /// The value as a string. A number is converted in place. The value must stay on the stack
    /// while the result is in use.
    #[inline]
    pub(crate) fn to_text(self, at: c_int) -> Option<&'s [u8]> {
        let mut len = 0;
        let text = lua!(self, lua_tolstring, at, &raw mut len);
        // SAFETY: Lua returned the pointer and length. A string does not move, and lives as long as
        // its value.
        (!text.is_null()).then(|| unsafe { slice::from_raw_parts(text.cast(), len) })
    }

    #[inline]
    pub(crate) fn push_nil(self) {
        lua!(self, lua_pushnil);
    }

    #[inline]
    pub(crate) fn push_boolean(self, value: bool) {
        lua!(self, lua_pushboolean, value.into());
    }

    #[inline]
    pub(crate) fn push_number(self, number: f64) {
        lua!(self, lua_pushnumber, number);
    }

    #[inline]
    pub(crate) fn push_text(self, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        lua!(self, lua_pushlstring_, text.as_ptr().cast(), text.len());
    }

    /// Pushes JSON's null.
    pub(crate) fn push_null(self) {
        lua!(self, lua_pushlightuserdata, ptr::null_mut());
    }

    /// Pushes a copy of the value at `at`.
    #[inline]
    pub(crate) fn push_copy(self, at: c_int) {
        lua!(self, lua_pushvalue, at);
    }

    /// Pushes a C function, popping `values` upvalues for it.
    pub(crate) fn push_function(self, function: ffi::lua_CFunction, values: c_int) {
        lua!(self, lua_pushcclosure, function, values);
    }

    /// Pops the top value into position `at`, replacing the value there.
    #[inline]
    pub(crate) fn replace(self, at: c_int) {
        lua!(self, lua_replace, at);
    }

    /// Moves the topmost value down to a position.
    #[inline]
    pub(crate) fn insert(self, at: c_int) {
        lua!(self, lua_insert, at);
    }

    /// Pushes a new table, preallocated for `elements` array elements and `fields` other fields.
    #[inline]
    pub(crate) fn push_table(self, elements: usize, fields: usize) {
        /// Caps the preallocation, because the sizes are not trusted.
        const MAX_PREALLOCATED: usize = 1 << 16;
        lua!(
            self,
            lua_createtable,
            elements.min(MAX_PREALLOCATED) as c_int,
            fields.min(MAX_PREALLOCATED) as c_int
        );
    }

    /// Pushes a userdata of `len` bytes. Its memory lives as long as the value.
    pub(crate) fn push_memory(self, len: usize) -> *mut u8 {
        lua!(self, lua_newuserdata, len).cast()
    }

    /// The address of the userdata at `at`.
    #[inline]
    pub(crate) fn to_memory(self, at: c_int) -> *mut u8 {
        lua!(self, lua_touserdata, at).cast()
    }

    /// Replaces the key on top by its value in a table.
    #[inline]
    pub(crate) fn get(self, table: c_int) {
        lua!(self, lua_rawget_, table);
    }

    /// Pushes an element of a table.
    #[inline]
    pub(crate) fn get_element(self, table: c_int, index: c_int) {
        lua!(self, lua_rawgeti_, table, index);
    }

    /// Pushes a field of a table and returns its type.
    #[inline]
    pub(crate) fn get_field(self, table: c_int, name: &str) -> Kind {
        let table = self.absolute(table);
        self.push_text(name);
        self.get(table);
        self.kind(-1)
    }

    /// Pops a key and a value and stores them in a table. The key must not be nil or NaN.
    #[inline]
    pub(crate) fn set(self, table: c_int) {
        lua!(self, lua_rawset, table);
    }

    /// Pops a value and stores it as an element of a table.
    #[inline]
    pub(crate) fn set_element(self, table: c_int, index: c_int) {
        lua!(self, lua_rawseti_, table, index);
    }

    /// Pops a value and stores it as a field of a table.
    pub(crate) fn set_field(self, table: c_int, name: &str) {
        let table = self.absolute(table);
        self.push_text(name);
        self.insert(-2);
        self.set(table);
    }

    /// Replaces the key on top by the table's next key and value. At the end, pops the key and
    /// returns false. Start with nil as the key.
    #[inline]
    pub(crate) fn next(self, table: c_int) -> bool {
        lua!(self, lua_next, table) != 0
    }

    /// Whether the value is invalid as a table key: nil or NaN.
    pub(crate) fn is_invalid_key(self, at: c_int) -> bool {
        self.is_none_or_nil(at)
            || self.kind(at) == Kind::Number && self.to_number(at).is_some_and(f64::is_nan)
    }

    /// The length of a table or a string.
    #[inline]
    pub(crate) fn length(self, at: c_int) -> usize {
        lua!(self, lua_objlen, at)
    }

    /// Pushes the metatable of a value, if it has one.
    #[inline]
    pub(crate) fn get_metatable(self, at: c_int) -> bool {
        lua!(self, lua_getmetatable, at) != 0
    }

    fn absolute(self, at: c_int) -> c_int {
        if at < 0 && at > ffi::LUA_REGISTRYINDEX { self.len() + 1 + at } else { at }
    }

    /// The name by which the script called the running function, and whether it was a method call.
    fn name_of_function(self) -> (String, bool) {
        self.inspect(0, c"n", |frame| {
            // SAFETY: Lua has set both fields to NUL-terminated strings, except that an unknown
            // name is null.
            let (name, how) = unsafe {
                let name = (!frame.name.is_null()).then(|| CStr::from_ptr(frame.name));
                (name, CStr::from_ptr(frame.namewhat))
            };
            let name = name.map_or("?".into(), CStr::to_string_lossy).into_owned();
            (name, how == c"method")
        })
        .unwrap_or_else(|| ("?".to_owned(), false))
    }

    /// Gets debug information about a call frame. Level 0 is the running function, 1 its caller.
    pub(crate) fn inspect<T>(
        self,
        level: c_int,
        what: &CStr,
        read: impl FnOnce(&ffi::lua_Debug) -> T,
    ) -> Option<T> {
        // SAFETY: the struct holds only integers and pointers, for which zero is valid.
        let mut frame: ffi::lua_Debug = unsafe { std::mem::zeroed() };
        if lua!(self, lua_getstack, level, &raw mut frame) == 0 {
            return None;
        }
        lua!(self, lua_getinfo, what.as_ptr(), &raw mut frame);
        Some(read(&frame))
    }

    /// Raises an error as Lua's standard functions do, prefixed with the caller's location.
    #[cold]
    pub(crate) fn fail(self, text: impl AsRef<[u8]>) -> Thrown {
        let location = self.inspect(1, c"Sl", |frame| {
            // SAFETY: Lua has set the field to a NUL-terminated string.
            let source = unsafe { CStr::from_ptr(frame.short_src.as_ptr()) };
            let line = frame.currentline;
            if line > 0 { format!("{}:{line}: ", source.to_string_lossy()) } else { String::new() }
        });
        self.push_text([location.unwrap_or_default().as_bytes(), text.as_ref()].concat());
        Thrown
    }

    /// Raises a "bad argument" error.
    #[cold]
    pub(crate) fn bad(self, position: c_int, why: impl AsRef<[u8]>) -> Thrown {
        let (name, is_method) = self.name_of_function();
        let text = match (position, is_method) {
            (1, true) => format!("calling '{name}' on bad self ("),
            _ => format!("bad argument #{} to '{name}' (", position - c_int::from(is_method)),
        };
        self.fail([text.as_bytes(), why.as_ref(), b")"].concat())
    }

    /// Raises an error for an argument of the wrong type.
    #[cold]
    pub(crate) fn mistyped(self, position: c_int, expected: &str) -> Thrown {
        self.bad(position, format!("{expected} expected, got {}", self.kind(position).name()))
    }

    /// A string argument. A number is converted.
    #[inline]
    pub(crate) fn text(self, position: c_int) -> Result<&'s [u8], Thrown> {
        self.to_text(position).ok_or_else(|| self.mistyped(position, "string"))
    }

    /// A number argument. A numeric string is converted.
    #[inline]
    pub(crate) fn number(self, position: c_int) -> Result<f64, Thrown> {
        self.to_number(position).ok_or_else(|| self.mistyped(position, "number"))
    }

    /// A number argument, cast to an integer as in C.
    #[inline]
    pub(crate) fn integer(self, position: c_int) -> Result<i64, Thrown> {
        Ok(truncated(self.number(position)?))
    }

    /// An integer argument, or `default` if it is absent or nil.
    #[inline]
    pub(crate) fn integer_or(self, position: c_int, default: i64) -> Result<i64, Thrown> {
        if self.is_none_or_nil(position) { Ok(default) } else { self.integer(position) }
    }

    /// # Errors
    /// The argument is not a table.
    #[inline]
    pub(crate) fn table(self, position: c_int) -> Result<(), Thrown> {
        match self.kind(position) {
            Kind::Table => Ok(()),
            _ => Err(self.mistyped(position, "table")),
        }
    }
}

/// Converts as C's cast from `double` to `int64_t` does: values out of range become the minimum.
#[inline]
pub(crate) fn truncated(number: f64) -> i64 {
    if number >= -(2f64.powi(63)) && number < 2f64.powi(63) { number as i64 } else { i64::MIN }
}

/// Like `truncated`, for a 32-bit `int`.
#[inline]
pub(crate) fn truncated_to_int(number: f64) -> c_int {
    if number > -2_147_483_649.0 && number < 2_147_483_648.0 { number as c_int } else { c_int::MIN }
}

/// Runs `work` with the stack of a function that Lua has called. An error is raised only after all
/// values of `work` are dropped, because Lua unwinds the frames in between without returning to
/// them.
///
/// # Safety
/// As for [`Stack::new`]. No value with a destructor may be alive in the caller, or in any frame up
/// to the nearest function of Lua's.
#[inline]
pub(crate) unsafe fn enter<'s, T: Copy>(
    state: *mut ffi::lua_State,
    work: impl FnOnce(Stack<'s>) -> Result<T, Thrown>,
) -> T {
    // SAFETY: guaranteed by the caller.
    let stack = unsafe { Stack::new(state) };
    let memory = &stack.runtime.memory;
    memory.suspend();
    let mut outcome = work(stack);
    if memory.is_exceeded() && stack.runtime.stopped.get().is_none() {
        outcome = Err(errors::no_memory(stack));
    }
    memory.enforce();
    match outcome {
        Ok(value) => value,
        // SAFETY: the error is on top of the stack, and nothing here still needs to be dropped.
        Err(Thrown) => unsafe { ffi::lua_error(state) },
    }
}

/// The result of a native function: the number of results that it left on top of the stack.
pub(crate) type Outcome = Result<c_int, Thrown>;

/// Wraps a Rust function as a Lua C function. It must not call a script's functions.
pub(crate) fn native<F>(_: F) -> ffi::lua_CFunction
where
    F: for<'s> Fn(Stack<'s>) -> Outcome + Copy + 'static,
{
    const { assert!(size_of::<F>() == 0, "the closure must not capture anything") };
    called::<F>
}

unsafe extern "C-unwind" fn called<F>(state: *mut ffi::lua_State) -> c_int
where
    F: for<'s> Fn(Stack<'s>) -> Outcome + Copy + 'static,
{
    // SAFETY: a zero-sized type has no bytes that could be invalid, and `native` was given a value
    // of it.
    let function = unsafe { ptr::NonNull::<F>::dangling().read() };
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    unsafe { enter(state, function) }
}
