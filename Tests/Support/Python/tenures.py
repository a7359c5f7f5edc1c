"""The check that no lease has two holders."""


def leases_with_two_holders(tenures):
    """Each tenure is a lease, a token, and the first and the last time at which its holder has worked."""
    tenures = sorted(tenures)
    return {old[0] for old, new in zip(tenures, tenures[1:]) if old[0] == new[0] and (old[1] == new[1] or old[3] >= new[2])}
