"""Uses boto3 and django-storages as an app would, with nothing but the variables of the key `s3`."""
import io
import json
import os
import sys
from urllib.request import Request, urlopen

import boto3
from django.conf import settings
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage

bucket = os.environ["AWS_BUCKET"]
s3 = boto3.client("s3")
for key in sys.argv[1:]:
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == key.encode(), key
    s3.put_object(Bucket=bucket, Key=key, Body=key.encode())

large = os.urandom(9 * 2**20)
s3.upload_fileobj(io.BytesIO(large), bucket, "python/large")
copy = io.BytesIO()
s3.download_fileobj(bucket, "python/large", copy)
assert copy.getvalue() == large

link = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "python/empty"})
urlopen(Request(link, b"", method="PUT"))

# The test submits this form.
print(json.dumps(s3.generate_presigned_post(bucket, "python/form")))

settings.configure(STORAGES={"default": {"BACKEND": "storages.backends.s3.S3Storage", "OPTIONS": {"bucket_name": bucket}}})
name = default_storage.save("django/résumé 1.txt", ContentFile(b"hello"))
assert urlopen(default_storage.url(name)).read() == b"hello"
default_storage.delete(name)
assert not default_storage.exists(name)
