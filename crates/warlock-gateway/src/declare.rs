//! The macro that routes handlers and, in tests, describes them.

/// Declares routes, each as `"PATH" METHOD(HANDLER), ... => PARAMETERS;`.
///
/// It defines `routes()`. In tests it also defines `description()`, from the `utoipa::path` that
/// each handler must have.
#[macro_export]
#[expect(clippy::crate_in_macro_def, reason = "each crate compiles the generator for its tests")]
macro_rules! routes {
    ($($path:literal $($method:ident($($handler:ident)::+)),+ $(=> $known:expr)?;)+) => {
        pub(crate) fn routes() -> axum::Router<$crate::Gateway> {
            axum::Router::new()
                $(.route($path, axum::routing::MethodRouter::new()$(.$method($($handler)::+))+))+
        }

        #[cfg(test)]
        pub(crate) fn description() -> utoipa_axum::router::OpenApiRouter<$crate::Gateway> {
            utoipa_axum::router::OpenApiRouter::default()$(.routes({
                let route = utoipa_axum::routes!($($($handler)::+),+);
                let item = route.1.paths.get($path);
                let is_described = item.is_some_and(|it| $(it.$method.is_some())&&+);
                assert!(is_described, "{} is described with another path or method", $path);
                $(let route = crate::description::taking($known, route);)?
                route
            }))+
        }
    };
}
