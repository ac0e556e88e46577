//! Converts what the state says about the last time that the cluster was founded anew.

use super::{each, parsed};
use crate::{WireError, v1};
use primacy_core::apply::{FormerNode, Refounding};
use primacy_core::{NodeId, Revision, WallTime};

impl From<&Refounding> for v1::Refounding {
    fn from(refounding: &Refounding) -> Self {
        let node = |node: &FormerNode| v1::FormerNode {
            id: node.id.0,
            site: node.site.to_string(),
            address: node.address.clone(),
        };
        Self {
            index: refounding.index.0,
            at_us: refounding.at.0,
            former_nodes: refounding.former_nodes.iter().map(node).collect(),
        }
    }
}

impl TryFrom<v1::Refounding> for Refounding {
    type Error = WireError;

    fn try_from(sent: v1::Refounding) -> Result<Self, WireError> {
        let former_nodes = each(sent.former_nodes, "former_nodes")?;
        Ok(Self { index: Revision(sent.index), at: WallTime(sent.at_us), former_nodes })
    }
}

impl TryFrom<v1::FormerNode> for FormerNode {
    type Error = WireError;

    fn try_from(sent: v1::FormerNode) -> Result<Self, WireError> {
        Ok(Self { id: NodeId(sent.id), site: parsed(&sent.site, "site")?, address: sent.address })
    }
}
