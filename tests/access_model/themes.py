"""Groups of operations. A run uses one or two, because a hole needs several steps that concern the same thing."""

from typing import NamedTuple


class Theme(NamedTuple):
    """A name that is repeated is chosen more often. ``favourites`` are preferred whenever they are among the options.

    ``uses_secrets`` turns on the expensive check of what each token can read and write.
    """

    opening: str
    operations: str
    favourites: str = ""
    uses_secrets: bool = False


COMMON = """advance_clock set_clock_back log_in log_out revoke_token revoke_sessions revoke_own_sessions write_account
delete_account change_password reset_password lost_phone disable_entity delete_entity offboard merge change_alias
disable_auth remount_auth"""
"""Each run also uses some of these, which change the users that its themes are about."""
UNDOING = "restore_auth restore_secrets enable_entity recreate_account"

THEMES = {
    "sharing": Theme(
        "grant grant grant grant attach_policy attach_policy attach_policy share_by_policy share_by_policy",
        """move move move move copy grant remove_grants attach_policy share_by_policy write_secret delete_secret
        delete_secret restore_secret restore_secret purge_secret remount_secrets upgrade_mount disable_secrets
        change_members delete_group apply_grant export_and_apply write_back""",
        uses_secrets=True,
    ),
    "factors": Theme(
        "toggle_policy add_passkey add_passkey enable_app enable_app require_passkey require_2fa enforce respell_alias",
        """enable_app disable_2fa replace_recovery_codes generate_key issue_key destroy_key add_passkey remove_passkey
        require_passkey log_in_with_passkey enroll_at_login require_2fa require_2fa enforce enforce delete_enforcement
        begin_login finish_login change_members delete_group merge change_alias lost_phone write_back""",
    ),
    "accounts": Theme(
        "reset_password respell_alias approve_request enable_app",
        """add_user reset_password accept_invitation withdraw_invitation rename_entity change_address respell_alias
        request_approvals approve_request delete_account recreate_account merge offboard""",
    ),
    "aliases": Theme(
        "get_lease write_webhook log_in_to_application change_alias",
        "change_alias change_alias change_alias give_name_to_new_user offboard revoke_sessions lost_phone merge",
        "editor admin none move",
    ),
    "tokens": Theme(
        "deny_by_account regain_entity create_token create_token get_lease get_lease add_namespace",
        """create_token create_token create_orphan renew_token get_lease revoke_lease revoke_logins revoke_token
        deny_by_account regain_entity set_clock_back set_clock_back disable_auth add_namespace lock_namespace
        delete_namespace""",
        "reader",
        uses_secrets=True,
    ),
    "applications": Theme(
        "log_in_to_application set_email set_email set_email",
        """authorize redeem_code log_in_to_application log_in_to_application list_applications set_email set_email
        create_token require_2fa enforce enable_app delete_enforcement log_out_of_application""",
    ),
    "gate": Theme(
        "open_protected_application open_protected_application",
        """open_protected_application begin_protected_login finish_protected_login log_out_browser
        log_out_at_protected_application rename_server require_2fa""",
        "editor short",
    ),
    "webhooks": Theme(
        "create_token create_token write_webhook write_webhook",
        """write_webhook write_webhook enable_webhook delete_webhook toggle_policy empty_policy toggle_token_policy
        create_token delete_account export_and_apply""",
        "team editor",
    ),
    "roles": Theme(
        "log_in_with_role log_in_with_role",
        """log_in_with_role log_in_with_role change_role_id change_role_id delete_role destroy_secret_id
        delete_role_alias""",
        "robot",
    ),
    "machines": Theme(
        "add_machine add_machine set_certificate_names add_workload create_join_code create_join_code",
        """add_machine set_certificate_names give_certificate_name remove_certificate_name replace_machine_credential
        remove_machine create_join_code create_join_code rewrap_join_code add_workload edit_workload_role
        remove_workload revoke_issuer_of_code""",
    ),
    "external groups": Theme(
        "log_in_with_sso log_in_with_sso restrict_staff restrict_staff attach_policy enforce grant",
        """log_in_with_sso log_in_with_sso enforce attach_policy disable_auth disable_auth restore_auth change_members
        merge delete_sso_alias restrict_staff move move remount_secrets""",
        "sso staff secret/staff/ read deny constrained always admin",
        uses_secrets=True,
    ),
    "certificates": Theme(
        "issue_certificate issue_certificate",
        """issue_certificate revoke_certificate revoke_certificate revoke_issuer renew_issuer renew_issuer delete_issuer
        disable_pki restore_pki purge_pki recreate_certificate_role""",
    ),
}
