//! The canary of [`date_trunc` and `date_bin`](ancho_core::calendar::truncation), which partition expressions need too.
use crate::workarounds::canary::{Fails, Rows, still_wrong};

#[tokio::test]
async fn datafusion_truncates_in_nanoseconds() {
    for (call, wrong) in
        [("date_trunc('month', ", Fails("out of range")), ("date_bin(INTERVAL '1 month', ", Rows(&["NULL"]))]
    {
        let query = format!("SELECT {call}CAST('9999-12-31' AS TIMESTAMP(6)))");
        still_wrong(&[&query], &["9999-12-01T00:00:00"], wrong).await;
    }
}
