//! What every Engine must do: one suite for each part of the trait. Docker (a real daemon) and the fake run the same
//! ones, with and without supervisors.
//!
//! `docker`, `docker_features`, `docker_faults` and `stacks` need a real Engine, `fake` the fake.

mod bench;
mod commands;
mod containers;
mod docker;
mod docker_faults;
mod docker_features;
mod docker_kit;
mod fake;
mod host;
mod host_caches;
mod images;
mod inject;
mod layers;
mod outputs;
mod random_resets;
mod reuse;
mod sandboxes;
mod secrets;
mod services;
mod shells;
mod snapshots;
mod stacks;

/// Generates one test for each listed function. A marker before the kit is put on each test.
macro_rules! tests {
    (#[$marker:meta] $kit:expr, $($module:ident::$rule:ident),*) => {
        $(#[tokio::test]
        #[$marker]
        async fn $rule() {
            crate::contract::$module::$rule(crate::contract::bench::Bench::new($kit).await).await;
        })*
    };
    ($kit:expr, $($module:ident::$rule:ident),*) => {
        $(#[tokio::test]
        async fn $rule() {
            crate::contract::$module::$rule(crate::contract::bench::Bench::new($kit).await).await;
        })*
    };
}

/// Runs a suite on both the fake and Docker. If `direct` is set, commands run without supervisors. A marker is
/// put on the tests on Docker.
macro_rules! suite {
    ($name:ident, direct: $direct:expr, $(#[$marker:meta])? $($module:ident::$rule:ident),* $(,)?) => {
        mod $name {
            mod on_the_fake {
                tests!(crate::contract::fake::kit($direct), $($module::$rule),*);
            }
            mod on_docker {
                tests!($(#[$marker])? crate::contract::docker_kit::kit($direct), $($module::$rule),*);
            }
        }
    };
}

/// Generates a group of tests for one way of running commands: `supervised`, `direct` (without a supervisor), or
/// `both`.
macro_rules! way {
    (both, $($module:ident::$rule:ident),*) => {
        mod both {
            way!(supervised, $($module::$rule),*);
            way!(direct, $($module::$rule),*);
        }
    };
    (supervised, $($module:ident::$rule:ident),*) => { suite!(supervised, direct: false, $($module::$rule),*); };
    (direct, $($module:ident::$rule:ident),*) => {
        suite!(direct, direct: true, #[ignore = "long: the contract again, without supervisors"] $($module::$rule),*);
    };
}

/// Generates the test suite for one part of the `Engine` trait.
macro_rules! part {
    ($name:ident: $($way:ident [$($module:ident::$rule:ident),* $(,)?])*) => {
        mod $name {
            $(way!($way, $($module::$rule),*);)*
        }
    };
}

part!(of_host:
    both [
        host::info_names_the_engine,
        host::p10_a_container_shows_that_its_worker_was_here,
    ]
    supervised [
        host::commands_run_by_a_supervisor,
    ]
);

part!(of_images:
    both [
        images::an_image_keeps_its_id,
        images::an_unknown_image_is_the_requests_fault,
    ]
    supervised [
        layers::p24_an_image_is_found_without_a_pull,
        host_caches::an_image_is_built_once_and_removed,
        host_caches::a_failed_build_says_why,
    ]
);

part!(of_containers:
    both [
        containers::a_container_is_created_listed_and_destroyed,
        containers::a_name_is_used_once,
        containers::a_container_without_a_command_is_refused,
    ]
    supervised [
        containers::p10_a_command_is_adopted_in_the_middle_of_its_output,
        containers::p16_an_exit_is_found_after_a_restart,
        containers::p10_an_adopted_command_is_stopped,
        containers::p10_an_idle_container_is_adopted,
        containers::p10_a_missing_container_is_not_adopted,
        containers::p17_a_command_past_its_limit_ends_without_its_worker,
        containers::p18_a_lease_ends_without_a_worker,
    ]
);

part!(of_commands:
    both [
        commands::output_is_complete_and_separated,
        commands::output_has_the_time_of_its_read,
        commands::exit_codes_are_reported,
        commands::a_missing_program_cannot_be_started,
        commands::megabytes_of_output_arrive,
        commands::environment_and_workdir_are_set,
        commands::standard_input_is_empty,
        commands::stop_lets_the_command_end_itself,
        commands::stop_kills_a_command_that_ignores_term,
        commands::a_stop_without_grace_overtakes_a_patient_one,
        commands::stopping_nothing_is_no_error,
        commands::destroy_ends_a_running_command,
        commands::a_command_goes_on_without_a_reader,
        inject::injected_files_are_there,
        inject::nothing_is_injected_outside_the_target,
        inject::links_of_the_container_are_followed_and_stay,
        inject::a_broken_tar_is_the_inputs_fault,
        outputs::the_selected_files_of_a_failed_command_are_extracted,
        outputs::too_many_bytes_are_refused_with_a_name,
        outputs::values_are_read_and_not_inherited,
        outputs::the_largest_row_is_read_by_any_user,
    ]
    supervised [
        reuse::a_signal_differs_from_an_exit,
        reuse::the_duration_is_reported,
        reuse::p16_a_command_blocks_until_its_output_is_acknowledged,
        reuse::p17_a_command_past_its_limit_is_ended_by_its_supervisor,
        reuse::p18_a_command_ends_before_its_lease,
        reuse::p18_a_lease_is_extended_and_never_shortened,
        reuse::p18_nothing_starts_after_its_lease,
        outputs::p10_files_are_extracted_after_a_restart,
        secrets::a_secret_is_given_masked_and_left_nowhere,
        secrets::a_changed_copy_of_a_secrets_file_is_removed,
    ]
    direct [
        commands::direct_output_without_a_reader_does_not_block,
        commands::direct_containers_run_one_command,
        commands::p18_direct_commands_have_no_lease,
        secrets::without_a_supervisor_there_are_no_secrets,
    ]
);

part!(of_reuse:
    supervised [
        reuse::a_container_runs_several_commands,
        reuse::a_failed_start_does_not_block_the_next_command,
        reuse::cleaning_restores_the_containers_own_paths,
        reuse::a_volume_with_files_of_the_image_makes_a_container_unfit,
        reuse::a_container_can_be_used_after_its_commit,
        reuse::files_are_injected_between_two_commands,
        reuse::limits_are_changed_in_place,
        reuse::a_missing_container_is_gone,
    ]
);

part!(of_snapshots:
    both [
        snapshots::a_child_gets_the_files_of_a_snapshot,
        snapshots::a_chain_of_snapshots_keeps_the_images_own_environment,
        snapshots::a_snapshot_is_found_listed_and_removed,
        snapshots::a_snapshot_in_use_can_be_removed,
        snapshots::a_snapshot_can_be_replaced,
        snapshots::a_running_or_missing_container_is_not_committed,
        snapshots::a_containers_own_paths_are_not_committed,
        snapshots::files_that_no_image_can_hold_are_refused,
        snapshots::changes_of_snapshots_are_reported,
    ]
);

part!(of_layers:
    supervised [
        layers::p23_a_snapshot_is_loaded_from_the_layers_that_the_engine_lacks,
        layers::p23_a_broken_or_damaged_load_makes_no_snapshot,
        layers::p27_snapshots_are_described_in_the_order_of_their_use,
    ]
);

part!(of_host_caches:
    both [
        host_caches::a_cache_stays_for_its_tenant_and_is_in_no_snapshot,
    ]
    supervised [
        host_caches::an_exclusive_cache_has_one_command_at_a_time,
    ]
);

part!(of_services:
    supervised [
        services::a_service_is_probed_read_and_removed,
        services::a_service_that_ends_is_never_ready,
        services::services_of_a_dead_worker_go_with_their_container,
    ]
);

part!(of_sandboxes:
    supervised [
        sandboxes::p34_a_start_runs_once_and_its_output_is_kept_until_the_sandbox_ends,
        sandboxes::p34_a_sandbox_goes_on_after_its_commit,
    ]
);

part!(of_shells:
    both [
        shells::a_retired_container_keeps_its_files_until_it_is_destroyed,
    ]
);

mod of_shells_on_docker {
    tests!(
        crate::contract::docker_kit::kit(true),
        shells::a_shell_has_the_files_of_its_container_its_input_and_an_exit_code
    );
}

/// Runs the tests that involve a container under gVisor. Leaves out features that the worker refuses there (leases,
/// services, exclusive caches), and changes of limits, for which the worker creates a new container.
mod under_runsc {
    tests!(
        #[ignore = "long: the contract again, under gVisor"]
        crate::contract::docker_kit::under("runsc"),
        host::p10_a_container_shows_that_its_worker_was_here,
        host::commands_run_by_a_supervisor,
        containers::a_container_is_created_listed_and_destroyed,
        containers::a_name_is_used_once,
        containers::a_container_without_a_command_is_refused,
        containers::p10_a_command_is_adopted_in_the_middle_of_its_output,
        containers::p16_an_exit_is_found_after_a_restart,
        containers::p10_an_adopted_command_is_stopped,
        containers::p10_an_idle_container_is_adopted,
        containers::p10_a_missing_container_is_not_adopted,
        containers::p17_a_command_past_its_limit_ends_without_its_worker,
        commands::output_is_complete_and_separated,
        commands::output_has_the_time_of_its_read,
        commands::exit_codes_are_reported,
        commands::a_missing_program_cannot_be_started,
        commands::megabytes_of_output_arrive,
        commands::environment_and_workdir_are_set,
        commands::standard_input_is_empty,
        commands::stop_lets_the_command_end_itself,
        commands::stop_kills_a_command_that_ignores_term,
        commands::a_stop_without_grace_overtakes_a_patient_one,
        commands::stopping_nothing_is_no_error,
        commands::destroy_ends_a_running_command,
        commands::a_command_goes_on_without_a_reader,
        inject::injected_files_are_there,
        inject::nothing_is_injected_outside_the_target,
        inject::links_of_the_container_are_followed_and_stay,
        inject::a_broken_tar_is_the_inputs_fault,
        outputs::the_selected_files_of_a_failed_command_are_extracted,
        outputs::too_many_bytes_are_refused_with_a_name,
        outputs::values_are_read_and_not_inherited,
        outputs::the_largest_row_is_read_by_any_user,
        reuse::a_signal_differs_from_an_exit,
        reuse::the_duration_is_reported,
        reuse::p16_a_command_blocks_until_its_output_is_acknowledged,
        reuse::p17_a_command_past_its_limit_is_ended_by_its_supervisor,
        outputs::p10_files_are_extracted_after_a_restart,
        secrets::a_secret_is_given_masked_and_left_nowhere,
        secrets::a_changed_copy_of_a_secrets_file_is_removed,
        reuse::a_container_runs_several_commands,
        reuse::a_failed_start_does_not_block_the_next_command,
        reuse::cleaning_restores_the_containers_own_paths,
        reuse::a_volume_with_files_of_the_image_makes_a_container_unfit,
        reuse::a_container_can_be_used_after_its_commit,
        reuse::files_are_injected_between_two_commands,
        reuse::a_missing_container_is_gone,
        snapshots::a_child_gets_the_files_of_a_snapshot,
        snapshots::a_chain_of_snapshots_keeps_the_images_own_environment,
        snapshots::a_snapshot_is_found_listed_and_removed,
        snapshots::a_snapshot_in_use_can_be_removed,
        snapshots::a_snapshot_can_be_replaced,
        snapshots::a_running_or_missing_container_is_not_committed,
        snapshots::a_containers_own_paths_are_not_committed,
        snapshots::files_that_no_image_can_hold_are_refused,
        snapshots::changes_of_snapshots_are_reported,
        layers::p23_a_snapshot_is_loaded_from_the_layers_that_the_engine_lacks,
        layers::p23_a_broken_or_damaged_load_makes_no_snapshot,
        layers::p27_snapshots_are_described_in_the_order_of_their_use,
        host_caches::a_cache_stays_for_its_tenant_and_is_in_no_snapshot,
        shells::a_retired_container_keeps_its_files_until_it_is_destroyed,
        sandboxes::p34_a_start_runs_once_and_its_output_is_kept_until_the_sandbox_ends,
        sandboxes::p34_a_sandbox_goes_on_after_its_commit
    );
}
