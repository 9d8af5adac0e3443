use super::ENDPOINT_MAX;

/// A set of directed links for each active fault.
///
/// The union of the sets is cached, so the common case of an unaffected link takes a single bit
/// test.
#[derive(Clone, Debug, Default)]
pub(super) struct Cuts {
    /// The links of each fault, oldest fault first.
    layers: Vec<(u32, Matrix)>,
    union: Matrix,
}

impl Cuts {
    /// Returns the oldest fault whose set contains the link.
    #[inline]
    pub(super) fn find(&self, from: u64, to: u64) -> Option<u32> {
        if !self.union.get(from, to) {
            return None;
        }
        let layer = self.layers.iter().find(|(_, matrix)| matrix.get(from, to));
        Some(layer.expect("every link in the union belongs to a fault").0)
    }

    /// Returns the number of faults.
    pub(super) fn len(&self) -> usize {
        self.layers.len()
    }

    /// Returns whether the set of `fault` contains the link.
    pub(super) fn holds(&self, fault: u32, from: u64, to: u64) -> bool {
        self.layers.iter().any(|(other, matrix)| *other == fault && matrix.get(from, to))
    }

    pub(super) fn add(&mut self, fault: u32, pairs: impl IntoIterator<Item = (u64, u64)>) {
        let position = self.layers.iter().position(|&(other, _)| other == fault);
        let position = position.unwrap_or_else(|| {
            self.layers.push((fault, Matrix::default()));
            self.layers.len() - 1
        });
        for (from, to) in pairs {
            self.layers[position].1.set(from, to);
            self.union.set(from, to);
        }
        self.assert_union();
    }

    pub(super) fn remove(&mut self, fault: u32) {
        self.layers.retain(|&(other, _)| other != fault);
        self.union = Matrix::default();
        for (_, layer) in &self.layers {
            self.union.merge(layer);
        }
        self.assert_union();
    }

    /// Asserts that the cached union is up to date, and that each fault appears once.
    fn assert_union(&self) {
        let mut union = Matrix::default();
        self.layers.iter().for_each(|(_, layer)| union.merge(layer));
        let count = |matrix: &Matrix| matrix.rows.iter().flatten().map(|w| w.count_ones()).sum();
        let [all, own]: [u32; 2] = [count(&union), count(&self.union)];
        assert!(all == own, "the faults cover {all} links, but the cached union has {own}");
        let mut faults: Vec<u32> = self.layers.iter().map(|&(fault, _)| fault).collect();
        faults.sort_unstable();
        assert!(faults.is_sorted_by(|a, b| a < b), "a fault appears twice: {faults:?}");
    }
}

/// A set of directed links, stored as a bit matrix that grows on demand.
#[derive(Clone, Debug, Default)]
pub(super) struct Matrix {
    rows: Vec<Vec<u64>>,
}

impl Matrix {
    pub(super) fn of(pairs: &[(u64, u64)]) -> Self {
        let mut matrix = Matrix::default();
        pairs.iter().for_each(|&(from, to)| matrix.set(from, to));
        matrix
    }

    #[inline]
    pub(super) fn get(&self, from: u64, to: u64) -> bool {
        let word = self.rows.get(from as usize).and_then(|row| row.get(to as usize / 64));
        word.is_some_and(|word| word >> (to % 64) & 1 == 1)
    }

    fn set(&mut self, from: u64, to: u64) {
        assert!(from.max(to) <= ENDPOINT_MAX, "endpoint {} is out of range", from.max(to));
        *self.word(from as usize, to as usize / 64) |= 1 << (to % 64);
    }

    fn merge(&mut self, other: &Matrix) {
        for (row, words) in other.rows.iter().enumerate() {
            for (column, &bits) in words.iter().enumerate() {
                *self.word(row, column) |= bits;
            }
        }
    }

    fn word(&mut self, row: usize, column: usize) -> &mut u64 {
        if self.rows.len() <= row {
            self.rows.resize_with(row + 1, Vec::new);
        }
        if self.rows[row].len() <= column {
            self.rows[row].resize(column + 1, 0);
        }
        &mut self.rows[row][column]
    }
}
