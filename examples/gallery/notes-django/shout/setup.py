from setuptools import Extension, setup

setup(name='shout', version='1.0', ext_modules=[Extension('_shout', ['shout.c'])])
