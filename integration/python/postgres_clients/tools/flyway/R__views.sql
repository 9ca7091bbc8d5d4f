CREATE OR REPLACE VIEW heavy AS SELECT id, grams FROM parcels WHERE grams > 1000;
