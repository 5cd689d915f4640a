"""A service on its way to the state that was asked for: watched, judged, explained."""
