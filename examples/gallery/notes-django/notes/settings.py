import os
from urllib.parse import urlsplit

SECRET_KEY = os.environ['SECRET_KEY']
ALLOWED_HOSTS = ['*']
ROOT_URLCONF = 'notes.urls'
INSTALLED_APPS = ['django.contrib.staticfiles', 'notes']
MIDDLEWARE = ['whitenoise.middleware.WhiteNoiseMiddleware', 'django.middleware.csrf.CsrfViewMiddleware']
TEMPLATES = [{'BACKEND': 'django.template.backends.django.DjangoTemplates', 'APP_DIRS': True}]
DEFAULT_AUTO_FIELD = 'django.db.models.AutoField'
STATIC_URL = 'static/'
STATIC_ROOT = 'staticfiles'

url = urlsplit(os.environ['DATABASE_URL'])
DATABASES = {'default': {
    'ENGINE': 'django.db.backends.postgresql',
    'HOST': url.hostname, 'PORT': url.port, 'USER': url.username, 'PASSWORD': url.password, 'NAME': url.path[1:],
}}
