import os
from pathlib import Path

from .release import RELEASE


def read_secret(name):
    return Path("/run/secrets", name).read_text().strip()


SECRET_KEY = read_secret("secret_key")
# The readiness check connects to the loopback address.
ALLOWED_HOSTS = [os.environ["SITE_HOST"], "127.0.0.1", "localhost"]
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")

INSTALLED_APPS = ["shop"]
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
    "django.middleware.common.CommonMiddleware",
]
ROOT_URLCONF = "shop.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
TIME_ZONE = "UTC"
USE_TZ = True

# One secret has both the user and the password, so that they change together.
user, password = read_secret("db_login").split(":", 1)
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "NAME": "shop",
        "USER": user,
        "PASSWORD": password,
        "OPTIONS": {"connect_timeout": 10},
    }
}

# Without this, Django does not print the errors of requests in production.
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
