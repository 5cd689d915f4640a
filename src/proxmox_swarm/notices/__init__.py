"""Send the result of ``drift`` to webhooks and Alertmanager."""
