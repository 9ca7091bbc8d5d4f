CREATE TYPE progress AS ENUM ('packed', 'sent', 'arrived');
ALTER TABLE parcels ADD COLUMN progress progress NOT NULL DEFAULT 'packed';
ALTER TABLE parcels RENAME COLUMN label TO code;
ALTER TABLE parcels ADD CONSTRAINT one_code UNIQUE (code), ADD CONSTRAINT has_weight CHECK (grams > 0);
INSERT INTO parcels (route, grams, code, progress) VALUES (1, 1200, 'X', 'sent');
