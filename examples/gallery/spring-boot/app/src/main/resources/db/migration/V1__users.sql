CREATE TABLE users (username text PRIMARY KEY, password text NOT NULL, enabled boolean NOT NULL);
CREATE TABLE authorities (username text REFERENCES users, authority text NOT NULL);
