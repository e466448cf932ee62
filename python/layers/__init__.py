"""The Python interface of P2P Core. Services import `layers.service`."""
