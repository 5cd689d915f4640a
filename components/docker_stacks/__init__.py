"""Internal parts of ``Workloads``, ``Stack`` and ``Service``: the plan, its checks, and objects that stacks share."""
