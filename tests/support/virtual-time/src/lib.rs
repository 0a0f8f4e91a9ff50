//! The attribute `#[simulated::test]`, for tests of `flock-actix` that run in virtual time.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Takes the place of `#[actix::test]`. Runs the test's body with `flock_actix::turmoil::run_test`, which
/// says what is simulated.
///
/// With the argument `virtual_only`, a run in real time skips the body. That is for tests that need exact times.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, function: TokenStream) -> TokenStream {
    let mut head: Vec<TokenTree> = function.into_iter().collect();
    let is_async =
        |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "async");
    let is_virtual_only = arguments.to_string() == "virtual_only";
    let (Some(body), Some(keyword), true) =
        (head.pop(), head.iter().position(is_async), arguments.is_empty() || is_virtual_only)
    else {
        return code(r#"compile_error!("write `#[simulated::test]` above an `async fn`");"#);
    };
    head.remove(keyword);

    let mut guarded = code("if ::flock_actix::turmoil::is_simulated()");
    guarded.extend([body.clone()]);
    let mut future = code("async");
    future.extend([if is_virtual_only { group(Delimiter::Brace, guarded) } else { body }]);
    let mut call = code("::flock_actix::turmoil::run_test");
    call.extend([group(Delimiter::Parenthesis, future)]);

    let mut test = code("#[::core::prelude::v1::test]");
    test.extend(head);
    test.extend([group(Delimiter::Brace, call)]);
    test
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("the text is Rust")
}

fn group(delimiter: Delimiter, content: TokenStream) -> TokenTree {
    Group::new(delimiter, content).into()
}
