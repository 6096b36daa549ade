//! Function libraries. Each writer has one library with two functions, which return the number of
//! the command that loaded them.
//!
//! The model treats a library as a key in a pseudo-database, with its code as the value.

use ferric_resp::Value;

use super::model::Key;
use crate::client::{Client, ClientError};

/// The pseudo-database of libraries. No real database has this number.
pub(super) const DB: u8 = u8::MAX;

/// The name of a writer's library.
pub(super) fn name(writer: usize) -> Key {
    format!("w{writer}").into_bytes()
}

/// Suffixes that turn a library's name into the names of its functions.
const FUNCTIONS: [&str; 2] = ["_a", "_b"];

/// The function that a writer calls.
pub(super) fn function(writer: usize) -> Vec<u8> {
    [&name(writer), FUNCTIONS[1].as_bytes()].concat()
}

/// The code of a library whose functions return its writer and command number.
pub(super) fn code(writer: usize, sequence: u64) -> Vec<u8> {
    let mut code = format!("#!lua name=w{writer}\nlocal value = '{writer}.{sequence}.'\n");
    for function in FUNCTIONS {
        code += &format!(
            "redis.register_function('w{writer}{function}', function() return value end)\n"
        );
    }
    code.into_bytes()
}

/// The value that the functions of a library with this code return.
pub(super) fn value(code: &[u8]) -> Value {
    code.split(|byte| *byte == b'\'').nth(1).map_or(Value::Null, |text| Value::Bulk(text.to_vec()))
}

/// Reads all libraries of a server, as names and code, and calls each function to check it.
///
/// # Errors
/// The server does not answer, or a library is incomplete.
pub(super) fn read(client: &mut Client) -> Result<Vec<(Key, Vec<u8>)>, ClientError> {
    let reply = client.call(&["FUNCTION", "LIST", "WITHCODE"])?;
    let wrong = || ClientError::Io(std::io::Error::other(format!("FUNCTION LIST was {reply:?}")));
    let Value::Array(list) = &reply else { return Err(wrong()) };
    let mut libraries = Vec::new();
    for library in list {
        let Value::Array(fields) = library else { return Err(wrong()) };
        let [_, Value::Bulk(name), _, _, _, Value::Array(functions), _, Value::Bulk(code)] =
            &fields[..]
        else {
            return Err(wrong());
        };
        if functions.len() != FUNCTIONS.len() {
            return Err(wrong());
        }
        for function in FUNCTIONS {
            let function = [name, function.as_bytes()].concat();
            let returned = client.call(&[b"FCALL", &function[..], b"0"])?;
            if returned != value(code) {
                return Err(wrong());
            }
        }
        libraries.push((name.clone(), code.clone()));
    }
    Ok(libraries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_says_what_its_functions_return() {
        assert_eq!(value(&code(3, 17)), Value::Bulk(b"3.17.".to_vec()));
    }
}
