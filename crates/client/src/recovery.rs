//! The operator's requests about the record of recoveries, drills and evacuations.

use crate::admin::unary;
use crate::call::RetryPolicy;
use crate::{Admin, ClientError, v1};
use v1::recovery_client::RecoveryClient;

unary! {
    RecoveryClient:
    /// A page of the record of recoveries.
    records(RecordsRequest) -> RecordsResponse, Read, "report";
    /// Plans a drill, an evacuation or a return, and starts it.
    start_run(StartRunRequest) -> Run, Once, "drill or evacuation";
    /// A run as far as it has come.
    get_run(GetRunRequest) -> Run, Read, "progress";
}
