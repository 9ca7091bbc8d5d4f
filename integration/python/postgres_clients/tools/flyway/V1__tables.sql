CREATE TABLE routes (id SERIAL PRIMARY KEY, name VARCHAR(20) NOT NULL UNIQUE);
CREATE TABLE parcels (id BIGSERIAL PRIMARY KEY, route INT REFERENCES routes, grams TEXT, note TEXT);
INSERT INTO routes (name) VALUES ('north'), ('south');
INSERT INTO parcels (route, grams) VALUES (1, '250'), (2, '4000');
