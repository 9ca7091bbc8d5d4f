CREATE SEQUENCE tracking START WITH 1000 INCREMENT BY 10;
ALTER TABLE parcels ADD COLUMN tracking BIGINT;
ALTER TABLE parcels ALTER COLUMN tracking SET DEFAULT nextval('tracking');
INSERT INTO parcels (route, grams, code) VALUES (2, 90, 'Y');
