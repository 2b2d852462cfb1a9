"""The only ways in which the current commit may be incompatible with a previous release.

A change belongs here only if it closes a security hole or corrects a wrong result. That Vault behaves differently is
not a reason. Describe each new change in docs/upgrading.md, and name its two tests under its title in ``LISTED``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Accepted:
    """``pattern`` is searched in the description of a regression. ``releases`` are those that behaved differently."""

    reason: str
    pattern: str
    releases: tuple[str, ...] = ("8a6bddb",)


class SecurityFix(Accepted): ...


class CorrectedResult(Accepted): ...


class ReleasesDiffer(Accepted):
    """Two releases contradict each other, and the later one is kept. No new entry can be of this kind."""


RESPONSES = (
    CorrectedResult(
        "writing config/ca again replaced the CA key, so that hosts rejected all new certificates",
        r"POST \$ssh/config/ca .* => fails with 400 .*keys are already configured",
    ),
    CorrectedResult(
        "an empty patch of a secret that does not exist reported success",
        r"PATCH \$kv2/metadata/zq-\$n => fails with 404",
    ),
    CorrectedResult(
        "imported keys now derive with HKDF, which has no kdf_mode: Vault could not decrypt their ciphertexts",
        r"GET \$transit/keys/d => lacks data\.kdf_mode",
    ),
    ReleasesDiffer(
        "since c20ecf6a, the OpenAPI document has its schemas in components, and Vault's names for paths",
        r"(sys/internal/specs/openapi|\?help=).* => lacks (openapi\.)?paths\./",
    ),
)
CONFIGURATIONS: tuple[Accepted, ...] = ()
PYTHON_API = (
    CorrectedResult("a route without a template silently declared nothing", r" now requires template$", ("c20ecf6a",)),
    CorrectedResult(
        "the fixture's isolation depended on the selected tests; only pytest passes its arguments",
        r"testing\.plugin\.caveau no longer takes request$",
        ("a2eddce7",),
    ),
    ReleasesDiffer(
        "c20ecf6a inserted a field before the last ones, which are passed as keywords",
        r"\.(Auth no longer takes (group_aliases|internal)|Response no longer takes stream) at position",
    ),
)


@dataclass(frozen=True, slots=True)
class Change:
    """A change that makes a request fail or changes its result, and its two tests in ``changes/module.py``.

    ``exploit`` shows the hole or the wrong result on the previous release. ``neighbour`` is the nearest harmless
    request, which works on both releases.
    """

    module: str
    exploit: str
    neighbour: str


# The changes that docs/upgrading.md lists for the releases after 0.2.0, by their bold titles.
LISTED = {
    # 0.4.0: settings
    "`tls_auto_reload = false` takes effect": Change(
        "test_settings",
        "test_a_listener_without_auto_reload_keeps_its_certificate",
        "test_a_listener_reloads_its_certificate_by_default",
    ),
    "Most failures of background jobs are logged under `problems`": Change(
        "test_settings", "test_a_failed_job_is_logged_as_a_problem", "test_a_failed_job_keeps_its_log_level"
    ),
    # 0.4.0: declarative configuration
    "YAML values such as `1.10` and `48151e62` are strings": Change(
        "test_command_line",
        "test_apply_keeps_a_password_that_looks_like_a_number",
        "test_apply_keeps_numbers",
    ),
    # 0.4.0: revocation
    "Revoking all sessions of a user also revokes their batch tokens": Change(
        "test_revocation",
        "test_a_stolen_batch_token_is_revoked",
        "test_the_batch_tokens_of_the_caller_and_of_others_stay_valid",
    ),
    "Revoking the sessions of a user with batch tokens needs `auth/token/revoke-accessor`": Change(
        "test_revocation",
        "test_a_revocation_that_may_not_revoke_batch_tokens_is_denied",
        "test_the_same_caller_still_resets_the_password_of_a_user_with_batch_tokens",
    ),
    "A revocation counts the sessions among 10,000 tokens": Change(
        "test_revocation", "test_many_sessions_do_not_exceed_a_rate_limit", "test_few_sessions_are_counted_exactly"
    ),
    # 0.4.0: late writes
    "A node that was paused or replaced returns 503 to the writes that waited for it": Change(
        "test_late_writes",
        "test_a_replaced_leader_rejects_a_write_that_waited_for_it",
        "test_a_single_server_executes_a_write_that_waited_for_it_without_its_client",
    ),
    "The proxy does not repeat a write that may have been stored": Change(
        "test_late_writes",
        "test_the_proxy_does_not_repeat_a_write_that_may_have_been_stored",
        "test_the_proxy_repeats_a_write_that_a_sealed_server_has_rejected",
    ),
    # 0.4.0: PostgreSQL storage
    "A server does not start behind a pooler in transaction mode": Change(
        "test_postgresql_sessions",
        "test_a_server_does_not_change_the_sessions_of_a_pooler_in_transaction_mode",
        "test_a_pooler_in_session_mode_works",
    ),
    "Writes wait for a synchronous replica even with `synchronous_commit = local`": Change(
        "test_postgresql_sessions",
        "test_a_write_waits_for_the_replica_despite_local_commits",
        "test_local_commits_work_without_a_synchronous_replica",
    ),
    # 0.4.0: the clock
    "Nothing is purged or rotated for an hour after the clock jumps": Change(
        "test_clock", "test_a_jump_ahead_deletes_no_token", "test_a_token_is_deleted_after_a_year_has_passed"
    ),
    "Setting the clock back revives no expired service token": Change(
        "test_clock", "test_setting_the_clock_back_revives_no_token", "test_tokens_work_after_the_clock_is_set_back"
    ),
    "A batch token from a clock that was more than an hour ahead is rejected": Change(
        "test_clock",
        "test_a_token_from_a_clock_that_was_ahead_does_not_outlive_its_ttl",
        "test_a_token_survives_a_small_correction",
    ),
    # 0.4.0: webhooks and grants
    "A renamed read-only subfolder stays read-only": Change(
        "test_grants",
        "test_a_renamed_read_only_folder_with_a_deny_stays_read_only",
        "test_a_secret_that_is_moved_out_of_a_read_only_folder_becomes_writable",
    ),
    "A move warns if a shared secret leaves a policy's restriction": Change(
        "test_grants",
        "test_renaming_a_denied_secret_in_a_shared_folder_has_a_warning",
        "test_renaming_another_secret_in_that_folder_has_no_warning",
    ),
    "The dry run of a move needs the same capabilities as the move": Change(
        "test_grants",
        "test_a_dry_run_reveals_nothing_about_a_destination_that_the_caller_may_not_write",
        "test_a_dry_run_reports_lost_access_to_a_caller_who_may_write_the_destination",
    ),
    "A conversion skips a policy if an overlapping grant would reduce access": Change(
        "test_grants",
        "test_a_conversion_does_not_take_access_away_where_a_grant_overlaps_the_policy",
        "test_a_policy_is_converted_if_an_overlapping_grant_allows_at_least_as_much",
    ),
    "`apply` writes no grant that adds access while a policy fails": Change(
        "test_grants",
        "test_apply_writes_no_grant_whose_deny_policy_failed",
        "test_apply_reduces_a_grant_although_a_policy_failed",
    ),
    "A webhook loses the policies that its owner loses": Change(
        "test_webhooks", "test_a_removed_policy_stops_a_webhook", "test_a_webhook_keeps_what_its_owner_may_still_see"
    ),
    "A userpass session cannot create a webhook once its alias is replaced": Change(
        "test_webhooks", "test_a_renamed_alias_allows_no_new_webhook", "test_a_respelled_alias_allows_a_new_webhook"
    ),
    "A batch token cannot create a webhook once its auth method is moved or disabled": Change(
        "test_webhooks", "test_a_moved_mount_allows_no_lasting_webhook", "test_a_batch_webhook_survives_a_move"
    ),
    "A new webhook stops when its userpass user or AppRole is deleted": Change(
        "test_accounts", "test_a_recreated_account_stops_a_batch_webhook", "test_an_update_keeps_a_batch_webhook"
    ),
    "Reset password and Lost phone revoke the user's webhooks": Change(
        "test_webhooks", "test_a_recovery_stops_the_webhook_of_a_thief", "test_a_webhook_outlives_routine_changes"
    ),
    "The webhook of a shared entity ends with the user who set its URL": Change(
        "test_webhooks",
        "test_a_webhook_stops_with_the_user_who_redirected_it",
        "test_a_webhook_outlives_a_user_who_changed_its_other_settings",
    ),
    "An export omits the webhooks of other users": Change(
        "test_webhooks", "test_an_export_does_not_hand_a_webhook_to_root", "test_an_export_has_the_own_webhooks"
    ),
    # 0.4.0: certificates
    "A CRL lists the revocations of all issuers with the same name and key": Change(
        "test_certificates",
        "test_the_crl_of_a_renewed_ca_keeps_its_revocations",
        "test_a_ca_with_a_new_key_starts_with_an_empty_crl",
    ),
    "A revoked issuer is in its parent's CRL": Change(
        "test_certificates",
        "test_a_revoked_issuer_is_in_the_crl_of_a_parent_that_is_imported_later",
        "test_a_revoked_root_is_not_in_its_own_crl",
    ),
    # 0.4.0: aliases and second factors
    "New `jwt`, `oidc`, `cert` and `approle` mounts reject a login that matches an alias only by case": Change(
        "test_alias_case",
        "test_a_disabled_user_cannot_log_in_with_another_spelling",
        "test_users_log_in_with_the_spelling_of_their_aliases",
    ),
    "Offboarding covers all aliases on a mount": Change(
        "test_several_aliases", "test_offboarding_deletes_both_users", "test_offboarding_keeps_other_users"
    ),
    "An invitation creates no passkey for another user": Change(
        "test_several_aliases",
        "test_an_invitation_gives_no_passkey_for_the_other_user",
        "test_the_first_user_chooses_a_password_and_the_second_adds_a_passkey",
    ),
    "An alias cannot move away from one that differs only in case": Change(
        "test_several_aliases",
        "test_moving_one_of_two_spellings_does_not_remove_2fa",
        "test_an_alias_with_another_name_moves_to_its_own_entity",
    ),
    "Denying `identity/mfa/self/*` also blocks `totp/generate`": Change(
        "test_second_factors",
        "test_a_shared_account_cannot_enroll_a_key",
        "test_a_rule_for_generate_overrides_a_broad_deny",
    ),
    "A user who logs in only with passkeys needs one to add an authenticator app": Change(
        "test_second_factors",
        "test_a_token_alone_adds_no_app_to_a_passkey_user",
        "test_a_passkey_user_adds_an_app_with_the_passkey",
    ),
    "The policy `userpass-own-login` follows its auth method": Change(
        "test_second_factors",
        "test_a_user_of_a_moved_mount_cannot_reach_a_namesake",
        "test_a_move_leaves_an_edited_policy_alone",
    ),
    "A rule for a parent path no longer blocks a user's own 2FA": Change(
        "test_second_factors",
        "test_a_reader_of_identities_turns_on_2fa",
        "test_a_read_only_rule_for_self_service_still_blocks_changes",
    ),
    # OIDC
    "Only a direct login gets a refresh token": Change(
        "test_oidc", "test_a_created_token_gets_no_refresh_token", "test_a_login_gets_a_refresh_token"
    ),
    "OIDC credentials end with their login": Change(
        "test_oidc", "test_a_code_ends_with_its_token", "test_a_code_survives_the_logout_of_another_session"
    ),
    "Deleting an auth role ends its refresh tokens": Change(
        "test_oidc", "test_a_refresh_token_ends_with_its_role", "test_a_refresh_token_survives_an_update_of_its_role"
    ),
    "A scope cannot forge `sid` or `azp`": Change(
        "test_oidc", "test_a_scope_cannot_forge_a_claim", "test_a_template_sets_a_claim_that_forges_nothing"
    ),
    "Redirect URIs are compared strictly": Change(
        "test_oidc",
        "test_the_query_of_a_redirect_uri_is_case_sensitive",
        "test_a_redirect_uri_can_be_spelled_differently",
    ),
    "The provider follows more request parameters": Change(
        "test_oidc",
        "test_a_user_whom_the_client_rules_out_gets_no_code",
        "test_a_parameter_that_asks_for_nothing_is_ignored",
    ),
    "Every authorization response names its issuer": Change(
        "test_oidc", "test_a_response_names_its_issuer", "test_a_client_can_ignore_the_issuer"
    ),
    "A reused authorization code revokes its access token": Change(
        "test_oidc",
        "test_a_reused_code_revokes_its_access_token",
        "test_an_invalid_request_with_a_used_code_revokes_nothing",
    ),
    "Applications in the browser need no CORS settings": Change(
        "test_oidc",
        "test_the_origin_of_a_client_can_call_the_provider",
        "test_the_cors_settings_apply_to_other_origins",
    ),
    # Users
    "More events revoke credentials": Change(
        "test_users", "test_enabling_a_user_revives_no_credentials", "test_updating_a_user_revokes_no_credentials"
    ),
    "Offboarding covers disabled userpass mounts": Change(
        "test_users",
        "test_a_restored_mount_admits_no_offboarded_user",
        "test_offboarding_needs_no_permission_for_a_disabled_mount",
    ),
    "A recreated userpass user or AppRole cannot renew the old one's tokens": Change(
        "test_users", "test_a_recreated_account_renews_no_old_token", "test_an_updated_account_renews_its_tokens"
    ),
    "A child token depends on its creator's entity": Change(
        "test_users", "test_a_child_token_ends_with_its_creator", "test_an_orphan_token_outlives_its_creator"
    ),
    "A userpass login cannot reach sessions from other auth methods": Change(
        "test_users",
        "test_a_password_change_spares_other_auth_methods",
        "test_a_password_change_revokes_the_other_password_sessions",
    ),
    # Login and passkeys
    "Making a login easier needs `admin-destroy` or `admin-generate`": Change(
        "test_second_factors",
        "test_a_help_desk_cannot_remove_2fa_by_deleting_the_entity",
        "test_a_help_desk_offboards_a_user_with_2fa",
    ),
    "Users need a direct login and a current factor to change their own": Change(
        "test_second_factors",
        "test_a_token_alone_adds_no_second_key",
        "test_a_user_generates_their_first_key",
    ),
    "Resetting a password or deleting a userpass account keeps the user's passkeys": Change(
        "test_second_factors",
        "test_recreating_an_account_keeps_its_passkeys",
        "test_a_reset_ends_passkey_logins_and_invites_the_user",
    ),
    "An invitation creates a required passkey only for a new user": Change(
        "test_second_factors",
        "test_a_help_desk_cannot_create_a_required_passkey_through_a_reset",
        "test_a_help_desk_invites_a_new_user_who_needs_a_passkey",
    ),
    "`caveau mfa require` keeps the requirement of a disabled auth method": Change(
        "test_second_factors",
        "test_a_restored_mount_still_requires_2fa",
        "test_the_requirement_of_another_mount_can_be_turned_on_and_off",
    ),
    "Invalid passkey responses are rejected": Change(
        "test_second_factors",
        "test_an_invalid_passkey_response_is_rejected",
        "test_a_security_key_without_a_handle_may_send_extensions",
    ),
    "A passkey `rp_id` cannot be a public suffix": Change(
        "test_second_factors",
        "test_a_public_suffix_is_no_rp_id",
        "test_a_private_parent_domain_is_an_rp_id",
    ),
    "A newly invited user who has no password cannot remove their last passkey": Change(
        "test_second_factors",
        "test_the_only_way_to_log_in_cannot_be_removed",
        "test_a_user_without_a_password_replaces_their_passkey",
    ),
    # Policies and grants
    "A `deny` always beats a grant": Change(
        "test_grants",
        "test_a_rule_with_higher_priority_does_not_hide_a_deny_from_a_grant",
        "test_a_grant_applies_next_to_a_deny_and_a_policy_still_overrides_one",
    ),
    "Grants follow a move only if the caller may change them": Change(
        "test_grants",
        "test_a_grant_does_not_follow_a_folder_out_from_under_a_deny",
        "test_a_grant_follows_if_its_holder_loses_no_restriction",
    ),
    "A remount or KV upgrade is rejected if a grant would then allow more": Change(
        "test_grants",
        "test_a_remount_does_not_take_a_grant_out_from_under_a_deny",
        "test_an_operator_who_may_not_grant_moves_a_mount_whose_new_path_has_the_same_restriction",
    ),
    "Converting generated policies skips those whose users would gain or lose access": Change(
        "test_grants",
        "test_a_conversion_does_not_make_a_read_only_secret_writable",
        "test_a_policy_is_converted_despite_rules_that_do_not_apply_to_its_holder",
    ),
    "Listing grant holders needs `read` on `sys/policies/acl/grant-ID`": Change(
        "test_grants",
        "test_the_list_of_holders_omits_those_whose_grants_the_caller_may_not_read",
        "test_a_caller_who_may_read_grants_lists_their_holders",
    ),
    "A templated rule with a forbidden slash or wildcard in its value keeps its restriction": Change(
        "test_grants",
        "test_a_forbidden_template_value_does_not_remove_a_deny",
        "test_a_forbidden_template_value_in_a_rule_that_restricts_nothing_does_not_block_a_grant",
    ),
    # PKI
    "OCSP reports a revocation for all issuers with the same name and key": Change(
        "test_certificates",
        "test_ocsp_reports_a_revocation_after_the_ca_was_renewed",
        "test_ocsp_ignores_the_revocations_of_a_ca_with_another_key",
    ),
    # Kubernetes and Helm
    "A Kubernetes login is not renewed after its service account is deleted": Change(
        "test_kubernetes",
        "test_the_token_of_a_deleted_account_is_not_renewed",
        "test_a_token_is_renewed_if_its_account_cannot_be_checked",
    ),
    "`helm test` fails if an unsealed server does not respond through its Service": Change(
        "test_kubernetes",
        "test_helm_test_fails_if_the_service_does_not_respond",
        "test_helm_test_passes_if_a_pod_is_sealed",
    ),
    # Clusters and PostgreSQL
    "A node that has lost its cluster or database accepts no token": Change(
        "test_clusters",
        "test_a_revoked_token_cannot_seal_a_node_that_is_cut_off",
        "test_a_node_without_a_quorum_still_serves_what_needs_no_token",
    ),
    "`sys/health` returns 474 on a Raft node without a quorum": Change(
        "test_clusters",
        "test_a_node_without_a_quorum_fails_the_check_of_a_load_balancer",
        "test_a_node_without_a_quorum_passes_a_liveness_probe",
    ),
    "A server needs a writable database to serve reads": Change(
        "test_clusters",
        "test_a_replaced_server_does_not_serve_reads_from_its_cache",
        "test_a_short_outage_fails_no_read",
    ),
    "Restrictions in `PG` variables are enforced": Change(
        "test_postgresql_settings",
        "test_a_database_that_the_environment_rules_out_is_rejected",
        "test_a_database_that_meets_the_restrictions_of_the_environment_is_accepted",
    ),
    "Connection settings follow `psql`": Change(
        "test_postgresql_settings",
        "test_a_url_reaches_the_same_database_as_with_psql",
        "test_a_variable_for_another_application_does_not_stop_the_server",
    ),
    "A request that waits 50 seconds for a database lock returns 503": Change(
        "test_clusters",
        "test_a_lock_does_not_use_up_the_connections_of_the_database",
        "test_a_write_waits_for_a_lock_of_twenty_seconds",
    ),
    "A server without `ha_enabled` waits for its database at startup": Change(
        "test_clusters",
        "test_a_server_waits_for_a_database_that_starts_later",
        "test_a_server_without_retries_exits_if_its_database_is_down",
    ),
    "A Raft leader that steps down waits for an election timeout": Change(
        "test_clusters",
        "test_a_deposed_leader_waits_for_its_successor",
        "test_a_follower_campaigns_after_one_election_timeout",
    ),
    # Repair of damaged storage
    "A server reports lost writes if its entries do not match their digest": Change(
        "test_repair",
        "test_an_outdated_value_is_reported",
        "test_a_flipped_bit_in_the_tag_of_an_entry_raises_no_alarm",
    ),
    "A repair stops at an I/O error in a snapshot directory": Change(
        "test_listings",
        "test_a_repair_does_not_ignore_a_failing_snapshot_directory",
        "test_a_repair_continues_without_a_missing_or_forbidden_snapshot_directory",
    ),
    "`operator adopt` rejects a `raft/snapshots` directory that it cannot list": Change(
        "test_listings",
        "test_adopt_does_not_overlook_a_received_snapshot",
        "test_adopt_accepts_a_read_only_or_missing_snapshot_directory",
    ),
    "A repair restores whole objects": Change(
        "test_repair",
        "test_a_repair_does_not_make_a_revoked_certificate_valid",
        "test_the_metadata_of_an_unchanged_secret_comes_from_the_snapshot",
    ),
    "Older versions of entries that can grant access need `-allow-older`": Change(
        "test_repair",
        "test_a_repair_does_not_undo_the_restriction_of_a_role",
        "test_an_exact_copy_of_a_key_and_an_older_secret_need_no_flag",
    ),
    "`operator repair` leaves lost entries marked as damaged": Change(
        "test_repair",
        "test_a_lost_restriction_is_not_silently_lifted",
        "test_a_lost_secret_can_be_written_again_or_deleted",
    ),
    "`operator verify` reports missing entries, and its repair reports lost writes": Change(
        "test_repair",
        "test_the_verification_names_a_secret_whose_version_is_missing",
        "test_what_was_deleted_on_purpose_is_not_reported_as_missing",
    ),
    "A single node does not start on a backup that is mixed with a newer write-ahead log": Change(
        "test_repair",
        "test_a_backup_is_not_mixed_with_a_newer_write_ahead_log",
        "test_a_node_starts_after_a_crash_and_from_a_backup_in_an_empty_directory",
    ),
    "`setup -new-password` checks that `admin` can log in": Change(
        "test_repair",
        "test_a_new_password_lets_a_disabled_administrator_log_in",
        "test_a_new_password_succeeds_for_an_administrator_with_token_settings",
    ),
    # Command line and agent
    "The CLI keeps its token in the file that `BAO_TOKEN_PATH` names": Change(
        "test_command_line",
        "test_the_token_of_another_server_is_not_sent",
        "test_a_login_with_a_token_path_is_remembered",
    ),
    "An agent's file sink applies `uid` and `gid`": Change(
        "test_command_line",
        "test_a_sink_gets_its_uid_and_gid",
        "test_an_agent_that_may_not_assign_the_uid_writes_its_sink",
    ),
    "`kv export` and Export .env fail if a shell could run a command from the file": Change(
        "test_command_line",
        "test_an_exported_file_runs_no_command",
        "test_ordinary_variables_with_the_names_of_a_shell_are_exported",
    ),
    "PGP keys that take too long to process are rejected": Change(
        "test_command_line",
        "test_a_flooded_pgp_key_is_rejected",
        "test_a_pgp_key_with_many_user_ids_is_accepted",
    ),
    "`auth/github/map` returns an empty `value` if one was written": Change(
        "test_command_line",
        "test_an_empty_github_mapping_is_read_back",
        "test_a_github_mapping_without_a_value_has_none",
    ),
    # Test fixtures
    "Tests that use `caveau` and tests that use only `caveau_server` no longer share changes": Change(
        "test_python",
        "test_caveau_does_not_erase_the_data_of_caveau_server",
        "test_a_module_fixture_prepares_data_for_caveau",
    ),
}


def unexplained(release: str, regressions: Iterable[str], accepted: Sequence[Accepted]) -> list[str]:
    """Return the regressions since ``release`` that no entry accepts, and the entries that accept none."""
    entries = [entry for entry in accepted if release in entry.releases]
    problems, used = [], set()
    for regression in regressions:
        matching = {entry for entry in entries if re.search(entry.pattern, regression)}
        used |= matching
        if not matching:
            problems.append(f"since {release}: {regression}")
    return problems + [f"unused for {release}: {entry}" for entry in entries if entry not in used]
