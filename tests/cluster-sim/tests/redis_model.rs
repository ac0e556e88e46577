//! The simulated Redis behaves like a real one.

#[test]
fn the_model_of_bytes_produces_the_output_of_each_script() {
    primacy_sim::conformance::check::<primacy_cluster_sim::ServersAlone>();
}
