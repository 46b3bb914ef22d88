//! The tests of redis-rs take `#[async_test]` from a package that is not published. This one stands in for it.

use proc_macro::TokenStream;

/// Makes a test of an async function, on Tokio.
///
/// A `bool` parameter gets both values. Any other parameter gets a connection to a new server.
#[proc_macro_attribute]
pub fn async_test(_options: TokenStream, function: TokenStream) -> TokenStream {
    let tokens = function.clone().into_iter().map(|token| token.to_string());
    let mut signature = tokens.skip_while(|token| token != "fn").skip(1);
    let name = signature.next().expect("a name");
    let parameters = signature.next().expect("parameters");
    let calls = if parameters == "()" {
        format!("{name}().await")
    } else if parameters.ends_with("bool)") {
        format!("{name}(false).await; {name}(true).await")
    } else {
        format!(
            "let server = crate::support::TestContext::new();
            {name}(server.async_connection().await.unwrap()).await"
        )
    };
    // The result must be `()`: a returned error would go unnoticed.
    format!(
        "#[test]
        #[deny(unused_must_use)]
        fn {name}() {{
            {function}
            crate::support::block_on_all(async {{ {calls} }}, crate::support::RuntimeType::Tokio)
        }}"
    )
    .parse()
    .expect("a function")
}
