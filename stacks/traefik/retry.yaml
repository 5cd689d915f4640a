# Try the next task if no connection can be made. A request that was already sent is not repeated.
http:
  middlewares:
    retry:
      retry: {attempts: 5, initialInterval: 100ms}
