//! A call of every function that release 0.6.0 exports, with the types of its arguments and of its result.
//!
//! The calls are compiled and never run. A generic parameter has one of the types that it accepts.

/// Compiles only if each call accepts these arguments, has this result, and can be moved into a task.
macro_rules! released {
    ($($($path:ident)::+($($argument:ty),*) $(.$step:ident $(($($none:tt)?))?)* -> $result:ty;)*) => {
        $(const _: fn() = || {
            super::is_send(async {
                let _result: $result = $($path)::+($(super::any::<$argument>()),*) $(.$step $(($($none)?))?)*;
            })
        };)*
    };
}

mod of_client;
mod of_executor;

fn any<T>() -> T {
    unreachable!("the calls are never run")
}

fn is_send(_: impl Send) {}
