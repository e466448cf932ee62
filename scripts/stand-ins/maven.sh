#!/bin/sh
apt-get install default-jdk-headless maven curl unzip
rm -r /usr/lib/jvm/java-21-*/jmods
