//! Integration tests of `oxkeeper-testkit`, and the layer test of the workspace.

mod guards;
mod layers;
