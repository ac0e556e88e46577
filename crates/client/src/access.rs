//! The operator's requests about roles, approvals and the audit trail.

use crate::admin::unary;
use crate::call::RetryPolicy;
use crate::{Admin, ClientError, v1};
use v1::access_client::AccessClient;

unary! {
    AccessClient:
    /// The grants and the tokens, and the requests that wait for an approval.
    get_settings(GetSettingsRequest) -> GetSettingsResponse, Read, "access list";
    /// Changes grants, tokens or the retention of the audit trail.
    change_settings(ChangeSettingsRequest) -> ChangeResponse, Repeatable, "access";
    /// Approves a request of another user and carries it out, or rejects it.
    approve(ApproveRequest) -> ChangeResponse, Once, "approve";
    /// A page of the audit trail.
    audit(AuditRequest) -> AuditResponse, Read, "audit";
}
