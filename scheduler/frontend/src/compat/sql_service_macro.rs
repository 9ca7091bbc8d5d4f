//! The service's methods from inherent ones.
//!
//! A future that holds plans or syntax trees takes the compiler seconds to prove `Send`, once for each place that asks. So
//! a type that offers [`SqlService`](crate::service::SqlService) has `async` methods of the same names, and plain functions box their futures.

/// Implements the trait for a type by its own methods that are named; the trait's defaults stand for the others.
/// Methods without a `Caller` take the request's context first.
#[doc(hidden)]
#[macro_export]
macro_rules! sql_service {
    ($type:ty: $($method:ident),+ $(,)?) => {
        impl $crate::service::SqlService for $type {
            $($crate::sql_service!(@$method $type);)+
        }
    };
    (@with_context $type:ty, $name:ident, $with:ident($($argument:ident: $of:ty),*) -> $output:ty, $a:lifetime) => {
        fn $name<$a>(&$a self, $($argument: $of),*) -> futures::future::BoxFuture<$a, $crate::Result<$output>> {
            Box::pin(async move { $crate::service::SqlService::$with(self, &Default::default(), $($argument),*).await })
        }

        fn $with<$a>(
            &$a self,
            context: &$a $crate::request::RequestContext,
            $($argument: $of),*
        ) -> futures::future::BoxFuture<$a, $crate::Result<$output>> {
            Box::pin(<$type>::$name(self, context, $($argument),*))
        }
    };
    (@with_caller $type:ty, $name:ident($($argument:ident: $of:ty),*) -> $output:ty, $a:lifetime) => {
        fn $name<$a>(
            &$a self,
            $($argument: $of,)*
            caller: &$a $crate::caller::Caller,
        ) -> futures::future::BoxFuture<$a, $crate::Result<$output>> {
            Box::pin(<$type>::$name(self, $($argument,)* caller))
        }
    };
    (@prepare $type:ty) => {
        $crate::sql_service!(@with_context $type, prepare,
            prepare_with(sql: &'a str, parameters: Option<&'a arrow::array::RecordBatch>)
            -> $crate::service::PreparedStatement, 'a);
    };
    (@query $type:ty) => {
        $crate::sql_service!(@with_context $type, query,
            query_with(sql: &'a str, parameters: Option<arrow::array::RecordBatch>) -> $crate::service::QueryStream, 'a);
    };
    (@query_many $type:ty) => {
        fn query_many<'a>(
            &'a self,
            context: &'a $crate::request::RequestContext,
            sql: &'a str,
            parameters: &'a arrow::array::RecordBatch,
        ) -> futures::future::BoxFuture<'a, $crate::Result<Option<$crate::service::QueryStream>>> {
            Box::pin(<$type>::query_many(self, context, sql, parameters))
        }
    };
    (@begin $type:ty) => {
        $crate::sql_service!(@with_context $type, begin, begin_with() -> String, 'a);
    };
    (@roll_back $type:ty) => {
        $crate::sql_service!(@with_context $type, roll_back, roll_back_with(transaction: &'a str) -> (), 'a);
    };
    (@action $type:ty) => {
        $crate::sql_service!(@with_context $type, action,
            action_with(name: &'a str, body: bytes::Bytes) -> bytes::Bytes, 'a);
    };
    (@update $type:ty) => {
        $crate::sql_service!(@with_caller $type,
            update(sql: &'a str, parameters: Option<arrow::array::RecordBatch>) -> i64, 'a);
    };
    (@update_many $type:ty) => {
        $crate::sql_service!(@with_caller $type,
            update_many(sql: &'a str, parameters: arrow::array::RecordBatch) -> i64, 'a);
    };
    (@ingest $type:ty) => {
        $crate::sql_service!(@with_caller $type, ingest(ingest: $crate::service::Ingest) -> i64, 'a);
    };
    (@commit $type:ty) => {
        $crate::sql_service!(@with_caller $type, commit(transaction: &'a str) -> (), 'a);
    };
    (@within $type:ty) => {
        fn within(&self, transaction: &str) -> $crate::Result<$crate::service::SharedService> {
            <$type>::within(self, transaction)
        }
    };
    (@catalog $type:ty) => {
        fn catalog(&self) -> $crate::Result<$crate::service::CatalogListing> {
            <$type>::catalog(self, &Default::default())
        }

        fn catalog_with(
            &self,
            context: &$crate::request::RequestContext,
        ) -> $crate::Result<$crate::service::CatalogListing> {
            <$type>::catalog(self, context)
        }
    };
    (@ready $type:ty) => {
        fn ready(&self) -> $crate::service::Readiness {
            <$type>::ready(self)
        }
    };
}
