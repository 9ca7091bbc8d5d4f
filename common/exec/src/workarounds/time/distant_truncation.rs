//! The canary of [`date_trunc` and `date_bin`](ancho_core::calendar::truncation), which partition expressions need too.
use crate::workarounds::canary::still_wrong;

#[tokio::test]
async fn datafusion_truncates_in_nanoseconds() {
    for call in ["date_trunc('month', ", "date_bin(INTERVAL '1 month', "] {
        let query = format!("SELECT {call}CAST('9999-12-31' AS TIMESTAMP(6)))");
        still_wrong(&[&query], &["9999-12-01T00:00:00"]).await;
    }
}
