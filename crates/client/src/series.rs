//! The request for the time series of groups.

use crate::admin::unary;
use crate::call::RetryPolicy;
use crate::{Admin, ClientError, v1};
use v1::series_client::SeriesClient;

unary! {
    SeriesClient:
    /// The lag, the round trip and the write rate of some groups over time.
    read_series(ReadSeriesRequest) -> ReadSeriesResponse, Read, "time series";
}
