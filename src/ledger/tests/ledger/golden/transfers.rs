//! Lines of the golden scripts about buckets and the transfers between them.

use super::*;

impl World {
    pub(super) fn escrow(&self, line: &Line, key: String) -> Result<Command, String> {
        let name = line.item()?;
        let (home, known) = self.numbers.get(&name).copied().ok_or("define it first")?;
        let item = ItemNumber(line.number_or("number", known.0)?);
        let this = |word| {
            Ok::<_, String>(BucketRef { home, item, bucket: BucketId(line.needed(word)? as u16) })
        };
        let that = |word| Ok::<_, String>(BucketId(line.needed(word)? as u16));
        Ok(match line.verb {
            "open" => Command::OpenBucket(OpenBucket {
                bucket: this("bucket")?,
                name,
                region: RegionOrdinal(line.number_or("ordinal", 1)? as u16),
                region_name: line.text("region").unwrap_or("eu".to_string()),
                default_region: line.flag("default"),
                place: (0, 1),
                floor: line.number_or("floor", 0)?,
                definition: World::definition(line)?,
                revision: line.number_or("revision", 1)?,
            }),
            "send" | "move" | "claim" | "by_hand" => {
                let keyed = matches!(line.verb, "claim" | "by_hand");
                let send = SendStock {
                    from: this("from")?,
                    to: that("to")?,
                    quantity: line.needed("qty")?,
                    acked: line.number_or("acked", 0)?,
                    if_sent: if keyed { 0 } else { line.needed("if_sent")? },
                    same_region: line.flag("same_region"),
                    bound: line.number_or("bound", 100)?,
                };
                let adjust = |change| {
                    Command::Adjust(Adjust {
                        name,
                        key,
                        change,
                        reason: String::new(),
                        only_free: false,
                        protect: None,
                    })
                };
                match line.verb {
                    "move" => Command::MoveStock(send),
                    "claim" => adjust(Change::Claim(send)),
                    "by_hand" => adjust(Change::Move(send)),
                    _ => Command::SendStock(send),
                }
            }
            "accept" => {
                let (sent, floor_sent) = (line.needed("S")?, line.number_or("F", 0)?);
                let (to, from) = (this("to")?, that("from")?);
                Command::AcceptStock(AcceptStock { to, from, sent, floor_sent })
            }
            _ => {
                let (from, to, accepted) = (this("from")?, that("to")?, line.needed("R")?);
                Command::SettleStock(SettleStock { from, to, accepted })
            }
        })
    }
}
