"""Telling people who are not watching: what ``drift`` found goes to a webhook, or to an Alertmanager."""
